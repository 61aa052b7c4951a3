package health

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestStandbysMustCoverTheLossOfAServer(t *testing.T) {
	for _, tc := range []struct {
		hosts string // one letter for each MDS
		ranks uint32
		want  string
	}{
		{"abc", 2, ""}, {"abc", 3, "(a or b or c) would leave 1 of 3"}, {"aabbcc", 4, ""},
		{"aaab", 3, "(a) would leave 2 of 3"}, {"aaa", 3, ""}, {"ab", 3, ""},
	} {
		fm := (&clustermap.FSMap{MaxRanks: tc.ranks}).Clone()
		for i, host := range tc.hosts {
			id := wire.Instance{Kind: wire.KindMDS, Nonce: uint64(i + 1)}
			fm.Standbys[id] = clustermap.DaemonInfo{Instance: id, Addr: fmt.Sprintf("%c:%d", host, i)}
		}
		got := standbyWarnings(&clustermap.OSDMap{}, fm)
		if (got == nil) != (tc.want == "") || got != nil && !strings.Contains(got[0].What, tc.want) {
			t.Errorf("%d ranks on %s: %+v, want %q", tc.ranks, tc.hosts, got, tc.want)
		}
	}
}

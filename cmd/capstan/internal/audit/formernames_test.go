package audit

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/wire"
)

func TestATargetIsFollowedThroughRenames(t *testing.T) {
	var log []auditlog.Record
	var want []int64
	add := func(concerns bool, action, from, to string) {
		at := wire.Time{Sec: int64(len(log) + 1)}
		log = append(log, auditlog.Record{Time: at, Action: action, At: auditlog.Place{Dir: 9, Path: from}, To: auditlog.Place{Dir: 9, Path: to}})
		if concerns {
			want = append(want, at.Sec)
		}
	}
	add(true, auditlog.Delete, "/p/draft/src/lib/gone", "")
	add(false, auditlog.Delete, "/p/draft/data/gone", "")
	add(true, auditlog.Rename, "/p/draft", "/p/next")
	add(false, auditlog.Delete, "/p/draft/src/of-another-tree", "")
	add(true, auditlog.Delete, "/p/next/src/gone", "")
	add(true, auditlog.Exchange, "/p/final", "/p/next")
	add(false, auditlog.Delete, "/p/next/src/of-another-tree", "")
	add(true, auditlog.Delete, "/p/final/src/gone", "")

	target := Target{Path: "/p/final/src", dir: 5}
	complete := target.followRenames(time.Time{}, func(visit func(*auditlog.Record)) {
		for i := range log {
			visit(&log[i])
		}
	})
	var got []int64
	for i := range log {
		if target.concerns(&log[i]) {
			got = append(got, log[i].Time.Sec)
		}
	}
	if !complete || !slices.Equal(got, want) {
		t.Errorf("it has the records %v, want %v; its former paths are %v", got, want, target.former)
	}
}

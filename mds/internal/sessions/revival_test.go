package sessions_test

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// fencingHost puts fences into the rank's map, as the monitors do.
type fencingHost struct {
	host
	osds *clustermap.OSDMap
}

func (h *fencingHost) Blocklist(i wire.Instance, why string) {
	h.osds.Epoch++
	h.osds.Blocklist[i] = clustermap.BlockEntry{Since: h.osds.Epoch, Reason: why}
}

func TestOnlyRejectedMetadataEndsTheClaimsOfMounts(t *testing.T) {
	for rejected, want := range map[clustermap.Rejection]struct{ evictions, claims int }{
		clustermap.RejectedNothing:  {1, 1},
		clustermap.RejectedData:     {2, 2},
		clustermap.RejectedMetadata: {2, 0},
	} {
		h := &fencingHost{osds: &clustermap.OSDMap{Epoch: 5, Blocklist: map[wire.Instance]clustermap.BlockEntry{}}}
		f := newFixture(&h.host)
		f.Sessions.Host, f.Env.OSDMap = h, h.osds
		earlier, present := f.Client(1), f.Client(2)
		f.Sessions.Evict(earlier, "test")
		f.Sessions.Blocklisted(earlier.Instance, h.osds.Epoch)

		f.Sessions.EvictAfterRevival(rejected)
		f.Sessions.Blocklisted(present.Instance, h.osds.Epoch)
		f.Flush()
		if evictions, claims := len(h.osds.Blocklist), len(f.Sessions.Absences.Standing()); evictions != want.evictions || claims != want.claims {
			t.Errorf("rejection %d: %d evictions and %d claims, want %+v", rejected, evictions, claims, want)
		}
	}
}

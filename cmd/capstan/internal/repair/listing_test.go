package repair

import (
	"context"
	"net"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// countingNetwork counts the connections that are dialled through it.
type countingNetwork struct {
	msgr.Network
	dials atomic.Int64
}

func (n *countingNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	n.dials.Add(1)
	return n.Network.Dial(ctx, addr)
}

func TestAListingDialsEachOSDOnce(t *testing.T) {
	f := newFixture(t)
	network := &countingNetwork{Network: f.l.Env.Net}
	f.s.env = &connect.Env{Net: network}
	pages, names := 0, map[string]int{}
	err := f.s.List(t.Context(), f.p.MetaPool, func(objs []wire.PGObject, _, _ int) {
		pages++
		for _, o := range objs {
			names[o.Name]++
		}
	})
	m := f.s.mon.OSDMap()
	if pgs := int(m.Pools[f.p.MetaPool].PGNum); err != nil || pages != pgs || len(names) == 0 {
		t.Fatalf("%d pages of %d PGs have %d objects: %v", pages, pgs, len(names), err)
	}
	for name, times := range names {
		if times != 1 {
			t.Errorf("%s is listed %d times", name, times)
		}
	}
	if dials := int(network.dials.Load()); dials > len(m.OSDs) {
		t.Errorf("%d connections to %d OSDs", dials, len(m.OSDs))
	}
}

package mds

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A directory is on its way to another rank when its name comes to the one that has it. The two become one again, and
// it goes on from there: neither waits for the other.
func TestANameComesToWhereItsDirectoryIsLeaving(t *testing.T) {
	for seed := int64(1); seed <= 60; seed++ {
		w := newPactWorld(t, seed, 3)
		x := w.u.mkdir(w.d[2], "x")
		w.u.pin(x, 0)
		w.rk.rest()
		c, d := w.u.c[0], w.v.c[2]
		pin := func(c *client, ino wire.Ino, to string) {
			c.ask(&wire.Request{Op: wire.OpSetxattr, Ino: ino, Xname: pinXattr, Xval: []byte(to)})
		}
		pin(d, w.d[2], "-1")
		for range w.rk.rng.Intn(60) {
			w.rk.progress()
		}
		pin(c, x, "1")
		for range 30 {
			for w.rk.progress() {
			}
			w.rk.w[0].tick(100e6)
		}
		if n := w.rk.w[0].r.subtrees.NumExports() + len(w.rk.w[0].r.requests.Internals()); n > 0 {
			t.Fatalf("seed %d: %s", seed, w.rk.w[0].dump())
		}
	}
}

// A directory is to come back to the rank of its name, and does not, for its own rank dies before that is decided. When the name then goes on to
// another rank, the directory's hears of it.
func TestANameGoesOnAfterItsDirectoryDidNotComeBack(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	w := rk.w[0]
	w.crash() // its numbers are higher than those of the others then
	w.until("a holder", func() bool { return !w.dead && w.r.State() == clustermap.RankActive })
	g := u.mkdir(root, "g")
	d := u.mkdir(g, "d")
	u.pin(d, 2)
	u.pin(g, 1)
	rk.rest()
	died := false
	rk.crash = func(int) bool {
		if !died && strings.Contains(rk.log[len(rk.log)-1], "wire.Imported at mds.2") {
			died = true
			rk.w[2].crash()
		}
		return died && rk.w[2].dead
	}
	u.c[2].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("-1")})
	rk.w[1].until("a crash", func() bool { return died })
	u.c[2].forget(func(q *wire.Request) bool { return q.Op == wire.OpSetxattr })
	rk.crash = nil
	rk.rest()
	if m := rk.w[1].r.subtrees.Get(d); m == nil || m.State != record.Exported || m.Rank != 2 {
		t.Fatalf("it came back: %+v", m)
	}
	u.pin(g, 0)
	rk.rest()
	if m := rk.w[2].r.subtrees.Get(d); m == nil || m.Rank != 0 {
		t.Errorf("mds.2 has %+v", m)
	}
	rk.fsck("in the end")
}

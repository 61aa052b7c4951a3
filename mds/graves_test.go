package mds

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// What was moved out of a directory that is removed then is still found by number, whomever one asks: the index leads to
// the old place until the new one is written.
func TestWhatLeftARemovedDirectoryIsFound(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u := rk.user()
	a := u.mkdir(root, "a")
	u.pin(a, 1)
	b := u.mkdir(a, "b")
	f := u.create(b, "f")
	u.pin(a, -1)
	rk.rest()
	for _, name := range []string{"f"} {
		u.must(&wire.Request{Op: wire.OpRename, Ino: b, Name: name, NewDir: a, NewName: name})
	}
	r := rk.w[0].r
	r.strays.Hold(0, 0) // else it purges nothing for a while
	u.must(&wire.Request{Op: wire.OpRmdir, Ino: a, Name: "b"})
	rk.rest()

	for i := range wire.SystemShards { // only this is written: the index loses its line, and does not have the new one of what was in it
		for _, dn := range r.cache.SystemDir(wire.StrayDir(0, i)).DirtyDentries() {
			r.log.WhenDurable(r.log.End()+1, func() { r.cache.WhenIndexed(dn, func() {}) })
		}
	}
	r.updates.Submit(r.updates.Begin()) // the flushes begin in the step in which this is durable
	rk.w[0].step(Event{Kind: Tick})
	rk.rest()
	for _, ino := range []wire.Ino{f} {
		rk.oneOwner(u, ino)
	}
	rk.fsck("then")
}

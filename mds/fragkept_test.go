package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/wire"
)

// A client gives back its trust in a whole directory and keeps some names, which lie in more fragments than the cache
// has room for: its answer is heard all the same.
func TestKeptNamesInMoreFragmentsThanFit(t *testing.T) {
	t.Parallel()
	w := newWorld(t, 1)
	w.cfg.DirSplit, w.cfg.DirMerge = 40, 0
	w.crash()
	w.restart()
	a := w.client()
	d := a.mkdir(root, "d")
	const n = 1500
	for i := range n {
		a.drop(a.create(d, fmt.Sprint("f", i)))
	}
	w.quiet()
	w.step(Event{Kind: Stop})
	w.until("stopped", func() bool { return w.r.State() == clustermap.RankStopped })
	w.cfg.CacheBytes = 150 << 10
	w.crash()
	w.restart()
	b := w.client()
	a.must(&wire.Request{Op: wire.OpGetattr, Ino: d, Mask: wire.MaskAll, Want: caps.FileShared})
	if a.caps[d] == nil || !a.caps[d].Pending.Has(caps.FileShared) {
		t.Fatalf("%+v", a.caps[d])
	}
	a.passive = true
	tid := b.ask(&wire.Request{Op: wire.OpCreate, Ino: d, Name: "new", OpenFlags: oEXCL})
	for a.caps[d].Pending.Has(caps.FileShared) {
		if !w.progress() {
			t.Fatal("nobody asks for it")
		}
	}
	a.passive = false
	m := &wire.CapUpdate{Ino: d, CapID: a.caps[d].ID, Seq: a.caps[d].Seq, Mseq: a.caps[d].Mseq, Retained: a.caps[d].Pending}
	for i := range 400 {
		m.Names = append(m.Names, fmt.Sprint("f", i))
	}
	a.post(0, m)
	for i := 0; b.replies[tid] == nil; i++ {
		if i == 5000 {
			t.Fatalf("%+v\n%s", w.r.Counts(), w.dump())
		}
		if !w.progress() {
			w.tick(100e6)
		}
	}
}

// Of two answers about a directory the first one keeps a name, whose fragment is still to be read. The second one,
// which has nothing to say of names, does not overtake it: the name would be kept by the client alone.
func TestKeptNamesAreNotOvertaken(t *testing.T) {
	w := newWorld(t, 1)
	w.cfg.DirSplit, w.cfg.DirMerge = 10, 0
	w.crash()
	w.restart()
	a := w.client()
	d := a.mkdir(root, "d")
	for i := range 100 {
		a.drop(a.create(d, fmt.Sprint("f", i)))
	}
	w.quiet()
	w.step(Event{Kind: Stop})
	w.until("stopped", func() bool { return w.r.State() == clustermap.RankStopped })
	w.crash()
	w.restart()
	b := w.client()
	a.must(&wire.Request{Op: wire.OpGetattr, Ino: d, Mask: wire.MaskAll, Want: caps.FileShared})
	a.passive = true
	b.ask(&wire.Request{Op: wire.OpCreate, Ino: d, Name: "new", OpenFlags: oEXCL})
	for a.caps[d].Pending.Has(caps.FileShared) {
		if !w.progress() {
			t.Fatal("nobody asks for it")
		}
	}
	for _, names := range [][]string{{"no"}, nil} {
		a.post(0, &wire.CapUpdate{Ino: d, CapID: a.caps[d].ID, Seq: a.caps[d].Seq, Mseq: a.caps[d].Mseq, Retained: a.caps[d].Pending, Names: names})
	}
	a.passive = false
	w.quiet()
	if issuer.FindLease(w.r.cache.Inode(d), "no", w.r.sessions.Get(uint64(a.key))) == nil {
		t.Error("the rank does not know that the client keeps the name")
	}
}

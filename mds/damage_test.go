package mds

import (
	"bytes"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// The journal has only edits of a large list of xattrs, and the object with the rest is lost.
func TestADamagedDirectoryKeepsACachedFileWithLargeXattrs(t *testing.T) {
	w := newWorld(t, 1)
	c := w.client()
	dir := c.mkdir(root, "d")
	file, value := c.create(dir, "f"), bytes.Repeat([]byte("v"), 3000)
	c.must(&wire.Request{Op: wire.OpSetxattr, Ino: file, Xname: "user.large", Xval: value})
	for range 40 { // until the journal is trimmed
		c.must(&wire.Request{Op: wire.OpSetxattr, Ino: root, Xname: "user.filler", Xval: value[:1000]})
		w.quiet()
	}
	if w.r.cache.Inode(dir).Dir().Dirty() {
		t.Fatal("the directory is not flushed")
	}
	delete(w.store, wire.ObjectID{Pool: 1, Name: DirObjectName(dir)})
	w.step(Event{Kind: Damaged, Dirs: []wire.Ino{dir}})
	w.until("the entries are durable", func() bool { return !w.r.Damage().Preserving })
	w.crash()
	w.restart()
	if got := c.lookup(dir, "f"); got != file {
		t.Fatalf("f is %v, want %v", got, file)
	}
	if xattrs := w.r.cache.Inode(file).Rec.Xattrs; len(xattrs) != 1 || !bytes.Equal(xattrs[0].Val, value) {
		t.Errorf("f has %d xattrs, or another value", len(xattrs))
	}
}

func TestAFrozenDirectoryIsPreservedAfterItsMigration(t *testing.T) {
	rk := newRanks(t, 1, 2)
	u, w := rk.user(), rk.w[0]
	dir := u.mkdir(root, "d")
	u.create(dir, "f")
	rk.lose = func(wire.Message) bool { return true }
	u.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: dir, Xname: pinXattr, Xval: []byte("1")})
	w.until("the freeze", func() bool { return w.r.subtrees.Frozen(w.r.cache.Inode(dir).Dir()) })
	w.step(Event{Kind: Damaged, Dirs: []wire.Ino{dir}})
	w.quiet()
	if !w.r.Damage().Preserving {
		t.Fatal("the rank reports that it has saved a frozen directory")
	}
	rk.lose = nil
	w.until("the end of the freeze", func() bool { return !w.r.Damage().Preserving })
}

func TestAReplayedCreateWaitsForTheRetryOfItsDirectory(t *testing.T) {
	for _, repaired := range []bool{true, false} {
		w := newWorld(t, 1)
		c := w.client()
		dir := c.mkdir(root, "d")
		c.create(dir, "old")
		for range 40 { // until the journal is trimmed
			c.must(&wire.Request{Op: wire.OpSetxattr, Ino: root, Xname: "user.filler", Xval: make([]byte, 1000)})
			w.quiet()
		}
		w.hold = true
		tid := c.ask(&wire.Request{Op: wire.OpCreate, Ino: dir, Name: "new", Mode: 0o644})
		c.wait(tid)
		w.writes, w.hold = nil, false
		w.crash()
		id := wire.ObjectID{Pool: 1, Name: DirObjectName(dir)}
		object := w.store[id]
		delete(w.store, id)

		w.nextLife()
		w.until("reconnect", func() bool { return w.r.State() == clustermap.RankReconnect })
		c.reconnect()
		w.until("client replay", func() bool { return w.r.State() >= clustermap.RankClientReplay })
		w.quiet()
		want := errno.EIO
		if repaired {
			w.store[id], want = object, errno.OK
		}
		w.until("the end of recovery", func() bool { return w.r.State() == clustermap.RankActive })
		w.quiet()
		if got := c.replies[tid]; errno.Code(got.Errno) != want || got.Early {
			t.Errorf("repaired %v: the replayed create gets %+v, want errno %d", repaired, got, want)
		}
	}
}

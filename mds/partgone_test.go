package mds

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// Who knows a part of a directory by its number asks for a new name in it when it has come home, was joined with the
// others, and is half removed: its object is gone, and its rank has died before the journal says so. There is the directory
// to be asked, which is not gone.
func TestAPartThatIsNoMoreIsNotARemovedDirectory(t *testing.T) {
	rk := newRanks(t, 1, 2)
	for _, w := range rk.w {
		w.cfg.DirSplit, w.cfg.DirMerge = 8, 0
		w.crash()
	}
	rk.rest()
	u, v := rk.user(), rk.user()
	d := u.mkdir(root, "d")
	u.pin(d, 1)
	rk.rest()
	if !rk.spread(d, 0) {
		t.Fatal("it does not go")
	}
	for i := range 8 {
		v.lookup(d, fmt.Sprint("f", i))
	}
	parts := v.of[d]
	if len(parts) == 0 {
		t.Fatal("who uses it knows of no part")
	}
	u.pin(d, -1)
	for i := range 80 {
		u.create(root, fmt.Sprint("f", i)) // until the journal does not speak of them any more
	}
	rk.rest()
	home := rk.w[0]
	home.cfg.DirMerge = 2
	home.crash()
	u.lookup(d, "x")
	var part userPart
	home.until("a part to be half removed", func() bool {
		i := slices.IndexFunc(parts, func(p userPart) bool {
			in := home.r.cache.Inode(p.Ino)
			return in != nil && in.Purging && home.store[wire.ObjectID{Pool: home.cfg.MetaPool, Name: DirObjectName(p.Ino)}] == nil
		})
		if i >= 0 {
			part = parts[i]
		}
		return i >= 0
	})
	home.writes = nil // the entry that forgets them
	home.crash()
	v.of[d], v.at[d] = []userPart{part}, 0
	name := "n"
	for !part.Has(wire.NameCookie(name)) {
		name += "n"
	}
	v.create(d, name)
}

// A directory of which another rank has a part is removed, and somebody pins it to that rank meanwhile: its parts go before it, so the one
// that was asked home is not taken. It is asked for again when the directory has gone or stays.
func TestADirectoryIsRemovedThatIsBeingPinned(t *testing.T) {
	for seed := int64(1); seed <= 20; seed++ {
		rk := newRanks(t, seed, 2)
		u, v := rk.user(), rk.user()
		d := u.mkdir(root, "d")
		if !rk.spread(d, 1) {
			t.Fatal("it does not go")
		}
		rk.rest()
		r, line, pin := rk.w[0].r, [2]wire.Rank{1, 0}, wire.Tid(0)
		rk.crash = func(int) bool { // a part on its way home takes its time
			if len(rk.mail[line]) == 0 || r.subtrees.Export(d) != nil || v.c[0].replies[pin] != nil {
				return false
			}
			_, is := rk.mail[line][0].(*wire.Export)
			return is && strings.Contains(rk.log[len(rk.log)-1], "wire.Export at mds.0")
		}
		tid := u.c[0].ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: "d"})
		for range 300 {
			rk.progress()
		}
		if len(rk.mail[line]) == 0 {
			t.Fatal("no part comes home")
		}
		pin = v.c[0].ask(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: pinXattr, Xval: []byte("1")})
		if rep := u.c[0].wait(tid); rep.Errno != 0 {
			t.Errorf("seed %d: errno %d", seed, rep.Errno)
		}
		rk.crash = nil
		rk.rest()
		rk.fsck("in the end")
	}
}

package mds

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A directory of which three ranks have parts is one to whoever looks at it: its counts and times are those of all
// names, and new ones take from it what they would of any other. Ranks die meanwhile.
func TestAttributesOfADirectoryOfSeveralRanks(t *testing.T) {
	t.Parallel()
	away := 0
	for seed := int64(1); seed <= 60; seed++ {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { away += playAttributes(t, seed) })
	}
	if away < 120 {
		t.Errorf("only %d parts were other ranks'", away)
	}
}

func playAttributes(t *testing.T, seed int64) int {
	rk := newRanks(t, seed, 3)
	us := []*user{rk.user(), rk.user()}
	d := us[0].mkdir(root, "d")
	if seed%3 > 0 {
		rk.crash = rk.dieSometimes(60)
	}
	files, dirs, gid := 0, 0, uint32(0)
	const all = wire.MaskAuth | wire.MaskLink | wire.MaskFile
	stat := func(u *user, ino wire.Ino, all wire.AttrMask) wire.Attr {
		t.Helper()
		for range 100 { // what cannot be shown just now is asked for again
			if st := u.must(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: all}).Target; st.Valid&all == all {
				return st.Attr
			}
		}
		t.Fatalf("%v does not show groups %x", ino, all)
		return wire.Attr{}
	}
	look := func(when string) {
		t.Helper()
		u := us[rk.rng.Intn(2)]
		a := stat(u, d, all)
		if int(a.Size) != files+dirs || int(a.Nlink) != 2+dirs {
			t.Fatalf("%s: %d entries and %d links, with %d files and %d directories", when, a.Size, a.Nlink, files, dirs)
		}
		if got := u.vxattr(d, "ceph.dir.entries") + " " + u.vxattr(d, "ceph.dir.subdirs"); got != fmt.Sprint(files+dirs, " ", dirs) {
			t.Fatalf("%s: entries and subdirs are %s", when, got)
		}
	}
	away := 0
	for i := range 40 {
		u := us[rk.rng.Intn(2)]
		was := stat(u, d, all)
		switch i {
		case 6:
			rk.spread(d, 1, 2)
			away = rk.away(d)
		case 30:
			rk.spread(d)
		}
		switch rk.rng.Intn(6) {
		case 0:
			if gid = uint32(rk.rng.Intn(2)) * uint32(100+i); gid == 0 {
				u.must(&wire.Request{Op: wire.OpSetattr, Ino: d, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o755}})
			} else {
				u.must(&wire.Request{Op: wire.OpSetattr, Ino: d, Set: wire.SetMode | wire.SetGID, Attr: wire.SetAttr{Mode: 0o2775, GID: gid}})
			}
		case 1:
			old := wire.Time{Sec: int64(i) - 1000}
			u.must(&wire.Request{Op: wire.OpSetattr, Ino: d, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: old}})
			if a := stat(us[rk.rng.Intn(2)], d, all); a.Mtime != old {
				t.Fatalf("step %d: its time is %v, and was set to %v", i, a.Mtime, old)
			}
		case 2:
			u.mkdir(d, fmt.Sprint("d", i))
			dirs++
		default:
			f := u.create(d, fmt.Sprint("f", i))
			files++
			if a := stat(u, f, wire.MaskAuth); a.GID != gid {
				t.Fatalf("step %d: a new file is of group %d, and its directory hands down %d", i, a.GID, gid)
			}
			if a := stat(us[rk.rng.Intn(2)], d, all); a.Mtime.Before(was.Mtime) || a.Change <= was.Change {
				t.Fatalf("step %d: after a create its time is %v, change %d; before it %v, %d", i, a.Mtime, a.Change, was.Mtime, was.Change)
			}
		}
		look(fmt.Sprint("step ", i))
	}
	rk.crash = nil
	rk.rest()
	look("in the end")
	rk.fsck("in the end")
	return away
}

// begins reports whether a rank says that its copy of a directory is there.
func begins(m wire.Message) bool {
	l := wire.AsDirLock(m)
	return l != nil && l.Lock == wire.DirLockFile && l.Op == wire.ReplicaConfirm
}

// An answer is lost with the session toward the rank that gave the copy: it is given anew.
func TestAStatDoesNotWaitForALostAnswer(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	d := u.mkdir(root, "d")
	u.create(d, "f")
	lost := 0
	rk.lose = func(m wire.Message) bool {
		if begins(m) && lost < 3 {
			lost++
			return true
		}
		return false
	}
	if !rk.spread(d, 1, 2) {
		t.Fatal("its names are one rank's")
	}
	if got := u.vxattr(d, "ceph.dir.entries"); got != "1" || lost == 0 {
		t.Errorf("it has %s entries, and %d answers were lost", got, lost)
	}
}

// Who waits for copies may be woken by something else. It goes on waiting for the same ones.
func TestAStatIsNotPutOffForEver(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	d := u.mkdir(root, "d")
	u.create(d, "f")
	if !rk.spread(d, 1, 2) {
		t.Fatal("its names are one rank's")
	}
	woken := 0
	rk.lose = func(m wire.Message) bool {
		r := rk.w[0].r
		if begins(m) {
			for _, s := range r.sessions.All() {
				for _, q := range r.requests.Parked(s) {
					woken++
					q.Requeue()
				}
			}
		}
		return woken > 1000 // it would never end
	}
	for try := 0; woken == 0 && try < 20; try++ {
		rk.w[1].crash() // its copy begins anew
		if got := u.vxattr(d, "ceph.dir.entries"); got != "1" {
			t.Fatalf("it has %s entries", got)
		}
	}
	if woken == 0 || woken > 1000 {
		t.Errorf("woken %d times", woken)
	}
}

// The same for who changes such a directory, and waits until all ranks with parts know: woken by something else, it does not
// make the change once more.
func TestAChangeOfASharedDirectoryIsMadeOnce(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	d := u.mkdir(root, "d")
	if !rk.spread(d, 1, 2) {
		t.Fatal("its names are one rank's")
	}
	r := rk.w[0].r
	before, woken := r.cache.Inode(d).Rec.Change, 0
	rk.lose = func(m wire.Message) bool {
		if _, says := m.(*wire.PartSays); says && woken < 20 {
			for _, s := range r.sessions.All() {
				for _, q := range r.requests.Parked(s) {
					woken++
					q.Requeue()
				}
			}
		}
		return false
	}
	u.must(&wire.Request{Op: wire.OpSetattr, Ino: d, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o711}})
	if made := r.cache.Inode(d).Rec.Change - before; made != 1 || woken == 0 {
		t.Errorf("the change was made %d times; woken %d times", made, woken)
	}
}

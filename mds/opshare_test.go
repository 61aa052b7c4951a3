package mds

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// As many ranks as there are may have names of one directory; to who uses it it is one.
func TestManyRanksShareADirectory(t *testing.T) {
	t.Parallel()
	const n = 40
	rk := newRanks(t, 1, n)
	u := rk.user()
	d := u.mkdir(root, "d")
	var want []string
	create := func(from, to int) {
		for i := from; i < to; i++ {
			name := fmt.Sprint("f", i)
			u.create(d, name)
			want = append(want, name)
		}
		slices.Sort(want)
	}
	share := func(on string, ranks int) {
		t.Helper()
		u.must(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: sharedXattr, Xval: []byte(on)})
		w := rk.w[0]
		w.until(fmt.Sprint(ranks, " ranks have names of it"), func() bool { return w.r.distributor.Ranks(d) == ranks && !w.r.distributor.Running(d) })
		if got := u.vxattr(d, sharedXattr); got != fmt.Sprint(ranks) {
			t.Errorf("%s ranks have names of it, it says; and %d do", got, ranks)
		}
	}
	create(0, 50)
	share("1", n)
	if list := rk.w[1].r.Subtrees(); len(list) == 0 || list[0].Path != "/d" || list[0].From == "" {
		t.Errorf("mds.1 says that it owns %+v, and has a part of the names of /d", list)
	}
	create(50, 300)
	got := u.list(d)
	slices.Sort(got)
	if !slices.Equal(got, want) || u.vxattr(d, "ceph.dir.entries") != fmt.Sprint(len(want)) {
		t.Errorf("%d names and %s entries, made were %d", len(got), u.vxattr(d, "ceph.dir.entries"), len(want))
	}
	share("0", 1)
	if got = u.list(d); len(got) != len(want) {
		t.Errorf("%d names in the end, made were %d", len(got), len(want))
	}
	rk.rest()
	rk.fsck("in the end")
}

// Who removes a directory asks for its parts, one after the other. They are not handed out again meanwhile because they are to be
// shared.
func TestADirectoryIsRemovedWhileItBecomesShared(t *testing.T) {
	rk := newRanks(t, 1, 3)
	u := rk.user()
	for i := range 10 {
		name := fmt.Sprint("d", i)
		d := u.mkdir(root, name)
		if rep := u.pin(d, i%3); rep.Errno != 0 {
			t.Fatalf("pin: errno %d", rep.Errno)
		}
		u.must(&wire.Request{Op: wire.OpSetxattr, Ino: d, Xname: sharedXattr, Xval: []byte("1")})
		r := rk.w[i%3].r
		rk.w[0].until("two ranks have names of it", func() bool { return r.distributor.Ranks(d) > 1 })
		c, went, leaving := u.c[0], r.Freezes().Moved, uint64(r.subtrees.NumExports())
		tid := c.ask(&wire.Request{Op: wire.OpRmdir, Ino: root, Name: name})
		for n := 0; c.replies[tid] == nil; n++ { // time passes: it wants to hand out the next part
			if n == 300 {
				t.Fatalf("it is not removed after 3 s\n%s", rk.w[i%3].dump())
			}
			for range 8 {
				rk.progress()
			}
			rk.w[0].tick(10e6)
		}
		if e := c.replies[tid].Errno; e != 0 {
			t.Errorf("rmdir: errno %d", e)
		}
		if went = r.Freezes().Moved - went; went > leaving+1 { // those that were on their way, and the directory itself
			t.Errorf("%d parts went away meanwhile, %d were about to", went, leaving)
		}
	}
	rk.rest()
	rk.fsck("in the end")
}

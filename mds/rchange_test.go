package mds

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

const rchangeXattr = "ceph.dir.rchange"

// watchedTree has the directories a, a/b, a/b/c, x and x/y, and remembers their rchange values.
type watchedTree struct {
	*user
	dirs map[string]wire.Ino
	last map[string]string
	seen map[string]bool
}

func newWatchedTree(t *testing.T, seed int64, n int) *watchedTree {
	w := &watchedTree{user: newRanks(t, seed, n).user(), dirs: map[string]wire.Ino{"/": root},
		last: map[string]string{}, seen: map[string]bool{}}
	for i, edge := range []string{"/a", "ab", "bc", "/x", "xy"} {
		w.dirs[edge[1:]] = w.mkdir(w.dirs[edge[:1]], edge[1:])
		w.pin(w.dirs[edge[1:]], (i+int(seed))%n)
	}
	w.rk.rest()
	w.moved()
	return w
}

// moved names the directories whose value has changed since the last call.
func (w *watchedTree) moved() (names string) {
	w.rk.t.Helper()
	for _, name := range slices.Sorted(maps.Keys(w.dirs)) {
		if value := w.vxattr(w.dirs[name], rchangeXattr); value != w.last[name] {
			if w.seen[value] {
				w.rk.t.Errorf("%s has the value %s again", name, value)
			}
			w.last[name], w.seen[value], names = value, true, names+name
		}
	}
	return names
}

func (w *watchedTree) wantMoved(what, want string) {
	w.rk.t.Helper()
	if got := w.moved(); got != want {
		w.rk.t.Errorf("%s changed the rchange of %q, want %q", what, got, want)
	}
}

func (w *watchedTree) chmod(ino wire.Ino) {
	w.must(&wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o700}})
}

func TestRchangeMovesWithEveryChangeAndNothingElse(t *testing.T) {
	for seed := range int64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			n := 1 + 2*min(int(seed/2), 1)
			w := newWatchedTree(t, 5*seed, n)
			b, c, y := w.dirs["b"], w.dirs["c"], w.dirs["y"]
			f := w.create(c, "f")
			w.wantMoved("a create", "/abc")
			w.must(&wire.Request{Op: wire.OpSetattr, Ino: f, Set: wire.SetCtime, Attr: wire.SetAttr{Ctime: wire.Time{Sec: 1 << 40}}})
			w.wantMoved("a fast clock", "/abc")
			rctime := w.vxattr(root, "ceph.dir.rctime")
			w.chmod(f)
			w.wantMoved("a chmod after it", "/abc")
			if w.vxattr(root, "ceph.dir.rctime") == rctime {
				t.Errorf("rctime is frozen at %s", rctime)
			}
			w.chmod(b)
			w.wantMoved("a chmod of a directory", "/ab")
			w.must(&wire.Request{Op: wire.OpLink, Ino: y, Name: "g", Other: f})
			w.wantMoved("a link", "/abcxy")
			w.must(&wire.Request{Op: wire.OpSetxattr, Ino: f, Xname: "user.a", Xval: []byte("123")})
			w.wantMoved("a change of a hard-linked file", "/abcxy")
			if got := w.vxattr(root, "ceph.dir.rxattrbytes") + " " + w.vxattr(root, "ceph.dir.rlinks"); got != "9 1" {
				t.Errorf("rxattrbytes and rlinks are %s, want 9 1", got)
			}

			for i, name := range []string{"b", "y", "c"} {
				w.pin(w.dirs[name], i%n)
			}
			w.rk.rest()
			w.list(c)
			w.wantMoved("migrations and a listing", "")
			w.chmod(f)
			for _, rank := range w.rk.w {
				rank.quiet()
				rank.crash()
				rank.restart()
			}
			w.wantMoved("a chmod before a failover", "/abcxy")
			w.rk.rest()
			w.wantMoved("rest", "")

			w.must(&wire.Request{Op: wire.OpRename, Ino: b, Name: "c", NewDir: y, NewName: "c"})
			w.wantMoved("a rename of a directory", "/abxy")
			w.create(c, "h")
			w.wantMoved("a create in the moved directory", "/cxy")
			w.must(&wire.Request{Op: wire.OpUnlink, Ino: c, Name: "h"})
			w.wantMoved("an unlink", "/cxy")
			w.rk.rest()
			w.rk.fsck("in the end")
		})
	}
}

func TestRchangeCountsFragmentsOfOtherRanks(t *testing.T) {
	w := newWatchedTree(t, 10, 3)
	var files []wire.Ino
	for i := range 12 {
		files = append(files, w.create(w.dirs["y"], fmt.Sprint("f", i)))
	}
	w.wantMoved("creates", "/xy")
	w.set(w.dirs["y"], "ceph.dir.pin.shared", "1")
	w.rk.rest()
	if w.rk.away(w.dirs["y"]) == 0 {
		t.Fatal("no fragment has migrated")
	}
	w.moved()
	for _, f := range files {
		w.chmod(f)
		w.wantMoved("a chmod", "/xy")
	}
	w.rk.fsck("in the end")
}

// Until all ranks are upgraded, a rank stores what version 0.2.0 would.
func TestXattrsOfAnOlderVersionCountFromTheirNextChange(t *testing.T) {
	w := newWorld(t, 1)
	w.r.stats.MixedFormats, w.cfg.MixedFormats = true, true
	c := w.client()
	d := c.mkdir(root, "d")
	inos := []wire.Ino{d, c.create(d, "plain"), c.create(d, "linked")}
	c.must(&wire.Request{Op: wire.OpLink, Ino: d, Name: "second", Other: inos[2]})
	for _, ino := range inos {
		c.must(&wire.Request{Op: wire.OpSetxattr, Ino: ino, Xname: "user.big", Xval: make([]byte, 1000)})
		c.must(&wire.Request{Op: wire.OpSetxattr, Ino: ino, Xname: "user.a", Xval: []byte("1234")})
	}
	s := newSums(w, c)
	s.settle()
	for _, ino := range inos {
		dn := w.r.cache.Inode(ino).Primary()
		if rec, err := record.DecodeDentry(dn.Encode()); err != nil || wire.LevelOfFields(&rec) > wire.Level2 ||
			wire.LevelOfFields(&dn.Dir().Header) > wire.Level2 {
			t.Errorf("version 0.2.0 cannot read %v or its header (%v)", dn, err)
		}
	}
	w.step(Event{Kind: Upgraded})
	w.fsck("after the upgrade")
	for i, ino := range inos {
		c.must(&wire.Request{Op: wire.OpRmxattr, Ino: ino, Xname: "user.big"})
		got := c.must(&wire.Request{Op: wire.OpGetvxattr, Ino: root, Xname: "ceph.dir.rxattrbytes"}).Value
		if want := fmt.Sprint(10 * (i + 1)); string(got) != want {
			t.Errorf("rxattrbytes is %s, want %s", got, want)
		}
	}
	s.check("in the end")
	w.fsck("in the end")
}

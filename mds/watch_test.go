package mds

import (
	"fmt"
	"maps"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// follower keeps a copy of a directory. It rereads a name only after its event, and all names only
// after a gap.
type follower struct {
	*user
	dir  wire.Ino
	copy map[string]string
	read map[*client]int // messages so far
}

func newFollower(rk *ranks, dir wire.Ino) *follower {
	f := &follower{user: rk.user(), dir: dir, read: map[*client]int{}}
	f.subscribe()
	return f
}

func (f *follower) subscribe() {
	f.must(&wire.Request{Op: wire.OpWatch, Ino: f.dir})
	f.copy = f.survey()
}

func (f *follower) survey() map[string]string {
	entries := map[string]string{}
	for _, name := range f.list(f.dir) {
		f.reread(entries, name)
	}
	return entries
}

func (f *follower) reread(entries map[string]string, name string) {
	delete(entries, name)
	if ino := f.lookup(f.dir, name); ino != 0 {
		f.at[ino] = min(f.at[ino], wire.Rank(f.rk.fsmap.MaxRanks-1)) // a stopped rank does not answer
		attr := f.must(&wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskAuth}).Target.Attr
		entries[name] = fmt.Sprintf("%v %o", ino, attr.Mode)
	}
}

// follow handles what has arrived, and reports whether there was anything.
func (f *follower) follow() (busy bool) {
	gap := false
	for _, c := range f.c {
		for ; f.read[c] < len(c.msgs); f.read[c]++ {
			if notice, is := c.msgs[f.read[c]].(*wire.WatchNotice); is {
				c.post(0, &wire.WatchUpdate{Ack: true})
				f.apply(notice)
				gap = gap || len(notice.Ended) > 0
				busy = true
			}
		}
	}
	if gap {
		f.subscribe()
	}
	return busy || gap
}

func (f *follower) apply(notice *wire.WatchNotice) {
	for _, batch := range notice.Batches {
		var list wire.ChangeList
		if err := wire.Unmarshal(batch.Encoded, &list); err != nil {
			f.rk.t.Fatal(err)
		}
		for _, change := range list.Changes {
			if change.Name != "" {
				f.reread(f.copy, change.Name)
			}
		}
	}
}

func (f *follower) catchUp() {
	for busy := true; busy; busy = f.follow() {
		f.rk.rest()
	}
}

// followedTree has the watched directory at rank 0. Rank 1 has its entries sub and linked, and the
// directory other.
type followedTree struct {
	*user
	dir, sub, other, linked wire.Ino
}

func newFollowedTree(rk *ranks) followedTree {
	x := followedTree{user: rk.user()}
	x.dir = x.mkdir(root, "dir")
	x.sub = x.mkdir(x.dir, "sub")
	x.other = x.mkdir(root, "other")
	x.pin(x.sub, 1)
	x.pin(x.other, 1)
	x.create(x.dir, "file")
	x.linked = x.create(x.other, "linked")
	x.must(&wire.Request{Op: wire.OpLink, Ino: x.dir, Name: "linked", Other: x.linked})
	rk.rest()
	return x
}

func (x followedTree) setMode(ino wire.Ino, mode uint32) {
	x.must(&wire.Request{Op: wire.OpSetattr, Ino: ino, Set: wire.SetMode, Attr: wire.SetAttr{Mode: mode}})
}

func (x followedTree) move(from wire.Ino, name string, to wire.Ino) {
	x.must(&wire.Request{Op: wire.OpRename, Ino: from, Name: name, NewDir: to, NewName: "moved"})
}

// The watcher's own rank lives on, so no failover of it hides a missing event behind a gap.
func TestAWatcherMissesNothingWhenAnotherRankFails(t *testing.T) {
	for name, change := range map[string]func(followedTree){
		"chmod of a subtree": func(x followedTree) { x.setMode(x.sub, 0o700) },
		"chmod of a subtree that returns": func(x followedTree) {
			x.setMode(x.sub, 0o700)
			x.pin(x.sub, 0)
		},
		"chmod of a linked file": func(x followedTree) { x.setMode(x.linked, 0o600) },
		"chmod of a file that loses its other link": func(x followedTree) {
			x.setMode(x.linked, 0o600)
			x.must(&wire.Request{Op: wire.OpUnlink, Ino: x.other, Name: "linked"})
		},
		"chmod at a rank that stops": func(x followedTree) {
			x.rk.lose = func(m wire.Message) bool { // the file migrates before its edit is reported
				charge, is := m.(*wire.Charge)
				return is && charge.Edited
			}
			x.setMode(x.linked, 0o600)
			x.setMode(x.sub, 0o700)
			x.rk.want(1)
		},
		"rename out":          func(x followedTree) { x.move(x.dir, "file", x.other) },
		"rename in":           func(x followedTree) { x.move(x.other, "linked", x.dir) },
		"rename of a subtree": func(x followedTree) { x.move(x.dir, "sub", x.other) },
		"rmdir":               func(x followedTree) { x.must(&wire.Request{Op: wire.OpRmdir, Ino: x.dir, Name: "sub"}) },
		"unlink":              func(x followedTree) { x.must(&wire.Request{Op: wire.OpUnlink, Ino: x.dir, Name: "linked"}) },
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range int64(2) {
				for at, crashed := 1, true; crashed; at++ {
					rk := newRanks(t, seed, 2)
					x := newFollowedTree(rk)
					f := newFollower(rk, x.dir)
					rk.events, rk.log = 0, nil
					rk.crashAt(at, []wire.Rank{1})
					change(x)
					f.catchUp()
					crashed = rk.events >= at
					if now := f.survey(); !maps.Equal(f.copy, now) {
						t.Fatalf("seed %d, crash at %d of %q:\nthe copy has %v, the directory %v", seed, at, rk.log, f.copy, now)
					}
				}
			}
		})
	}
}

// The second edit happens while the report of the first is unacknowledged.
func TestAWatcherHearsOfEachEditOfASubtree(t *testing.T) {
	rk := newRanks(t, 1, 2)
	x := newFollowedTree(rk)
	f := newFollower(rk, x.dir)
	rk.lose = func(m wire.Message) bool { return m.WireType() == wire.TSumsTaken }
	for _, mode := range []uint32{0o700, 0o750} {
		x.setMode(x.sub, mode)
		f.catchUp()
	}
	rk.lose = func(m wire.Message) bool {
		if ack, is := m.(*wire.SumsTaken); is {
			ack.Sums.Edited = false // as from a rank of level 4
		}
		return false
	}
	rk.w[1].step(Event{Kind: PeerUp, Rank: 0})
	f.catchUp()
	if now := f.survey(); !maps.Equal(f.copy, now) {
		t.Errorf("the copy has %v, the directory %v", f.copy, now)
	}

	x.create(x.sub, "inside")
	rk.rest()
	if f.follow() {
		t.Error("a change inside a subdirectory is reported to the watchers of its parent")
	}
}

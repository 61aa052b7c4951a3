package livesim

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// contents maps the paths of a tree's files to their data.
type contents map[string]string

// story changes a tree from two hosts. Each step begins when the one before it has returned, so it depends
// on all of them, and a snapshot must show the state after exactly one.
type story struct {
	*cluster
	rng   *rand.Rand
	users [2]*user
	root  string

	mu     sync.Mutex
	states []contents
}

type takenSnapshot struct {
	path string
	contents
}

var storyFiles = []string{"a", "b", "d/c", "d/e", "far/f", "far/g"}

func (s *story) count() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.states)
}

func (s *story) step() error {
	u, next := s.users[s.rng.IntN(2)], maps.Clone(s.states[len(s.states)-1])
	name, other := storyFiles[s.rng.IntN(len(storyFiles))], storyFiles[s.rng.IntN(len(storyFiles))]
	old, exists := next[name]
	off, n := s.rng.IntN(len(old)+30_000)%200_000, 1+s.rng.IntN(1<<s.rng.IntN(17))
	padded := func(size int) string { return old + strings.Repeat("\x00", max(0, size-len(old))) }
	var err error
	switch choice := s.rng.IntN(12); {
	case !exists:
		next[name], err = "", u.edit(s.root+name, func(*client.Caller, *file) error { return nil })
	case choice == 0:
		delete(next, name)
		err = u.remove(s.root + name)
	case choice == 1:
		delete(next, name)
		next[other], err = old, u.rename(s.root+name, s.root+other)
	case choice == 2: // it leaves the tree, and is overwritten there
		delete(next, name)
		if err = u.rename(s.root+name, "outside"); err == nil {
			err = u.edit("outside", func(_ *client.Caller, f *file) error { return f.write(large("moved"), 0) })
		}
	case choice == 3:
		next[name], err = padded(off)[:off], u.edit(s.root+name, func(k *client.Caller, f *file) error {
			_, err := u.Setattr(k, f.Ino(), client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: uint64(off)}})
			return err
		})
	case choice == 4:
		next[name] = (padded(off)[:off] + strings.Repeat("\x00", 2*n) + padded(off + 2*n)[off+2*n:])[:len(old)]
		err = u.edit(s.root+name, func(k *client.Caller, f *file) error {
			return u.Fallocate(k, f.File, uint64(off), uint64(2*n), client.FallocPunch|client.FallocKeepSize)
		})
	default:
		data := bytes.Repeat([]byte{byte(1 + len(s.states)%255)}, n)
		next[name] = padded(off)[:off] + string(data) + padded(off + n)[off+n:]
		err = u.edit(s.root+name, func(_ *client.Caller, f *file) error { return f.write(data, uint64(off)) })
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.states = append(s.states, next)
	return err
}

func (u *user) edit(name string, change func(*client.Caller, *file) error) error {
	f, err := u.open(name, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}
	return errors.Join(call(func(k *client.Caller) error { return change(k, f) }), f.close())
}

// on runs a call on the inode of a path.
func (u *user) on(name string, f func(*client.Caller, wire.Ino) error) error {
	return call(func(k *client.Caller) error {
		ino, err := u.resolve(k, path.Clean(name))
		if err != nil {
			return err
		}
		return f(k, ino)
	})
}

func (u *user) setxattr(name, key, value string) error {
	return u.on(name, func(k *client.Caller, ino wire.Ino) error { return u.Setxattr(k, ino, key, []byte(value), 0) })
}

func (u *user) contentsOf(dir string) (contents, error) {
	all := contents{}
	for _, name := range storyFiles {
		if data, err := u.readFile(path.Join(dir, name)); err == nil {
			all[name] = string(data)
		} else if !errors.Is(err, syscall.ENOENT) {
			return nil, err
		}
	}
	return all, nil
}

// snapshot takes one while the story goes on, perhaps across a fault (SN1, SN6).
func (s *story) snapshot(reader *user) (t takenSnapshot, err error) {
	var work errgroup.Group
	var stop atomic.Bool
	fault, delay := s.rng.IntN(10), time.Duration(s.rng.IntN(30_000))*time.Microsecond
	work.Go(func() (err error) {
		for n := 0; err == nil && (n < 8 || !stop.Load() && n < 100); n++ {
			err = s.step()
		}
		return err
	})
	work.Go(func() error {
		time.Sleep(delay)
		if fault > 0 && fault < len(daemons) {
			s.kill(daemons[fault])
			s.start(daemons[fault])
		}
		return nil
	})
	time.Sleep(10 * time.Millisecond)
	first := s.count()
	t.path = fmt.Sprintf("%s.snap/%d", s.root, first)
	err = reader.mkdir(t.path)
	last := s.count()
	stop.Store(true)
	if err = errors.Join(err, work.Wait()); err == nil {
		t.contents, err = reader.contentsOf(t.path)
	}
	if err == nil && !slices.ContainsFunc(s.states[first-1:min(last+1, len(s.states))], func(c contents) bool { return maps.Equal(c, t.contents) }) {
		err = fmt.Errorf("SN1: %s shows none of the states %d to %d", t.path, first-1, last)
	}
	return t, err
}

// viewOf is a snapshot for package snapdiff.
type viewOf struct {
	*user
	dir string
}

func (v viewOf) List(name string, _ func([]string) error) error {
	return fmt.Errorf("the diff lists %s", name)
}

func (v viewOf) Lstat(name string) (st syscall.Stat_t, _ error) {
	err := v.on(path.Join(v.dir, name), func(k *client.Caller, ino wire.Ino) error {
		a, err := v.Getattr(k, ino)
		st = syscall.Stat_t{Ino: uint64(ino), Mode: a.Mode, Size: int64(a.Size)} // without times, only the data tells
		return err
	})
	return st, err
}

func (v viewOf) Getxattr(name, key string) (string, error) {
	var value []byte
	err := v.on(path.Join(v.dir, name), func(k *client.Caller, ino wire.Ino) (err error) {
		value, err = v.user.Getxattr(k, ino, key)
		return err
	})
	return string(value), err
}

// checkDiff applies the diff of two snapshots to the first (SN9).
func (u *user) checkDiff(a, b takenSnapshot) error {
	var changes []snapdiff.Change
	err := snapdiff.Diff(u.c.Context(), viewOf{u, a.path}, viewOf{u, b.path}, snapdiff.Options{}, func(batch []snapdiff.Change) error {
		changes = append(changes, batch...)
		return nil
	})
	got := maps.Clone(a.contents)
	for _, c := range changes {
		delete(got, cmp.Or(c.From, c.Path))
	}
	for _, c := range changes {
		want := b.contents[c.Path]
		data := make([]byte, len(want))
		copy(data, a.contents[cmp.Or(c.From, c.Path)])
		if c.Kind == snapdiff.Added {
			copy(data, want)
		}
		for _, r := range c.Ranges {
			if r.Offset < 0 || r.Offset > r.End || r.End > int64(len(want)) {
				return errors.Join(err, fmt.Errorf("SN9: range %v lies outside %s in %s", r, c.Path, b.path))
			}
			copy(data[r.Offset:], want[r.Offset:r.End])
		}
		if !c.Dir && c.Kind != snapdiff.Removed {
			got[c.Path] = string(data)
		}
	}
	if err == nil && !maps.Equal(got, b.contents) {
		err = fmt.Errorf("SN9: %v does not lead from %s to %s", changes, a.path, b.path)
	}
	return err
}

// verify reads everything again with an empty cache (SN2 to SN5).
func (s *story) verify(list []takenSnapshot) error {
	u := s.mount()
	for i, t := range append(slices.Clip(list), takenSnapshot{s.root, s.states[len(s.states)-1]}) {
		got, err := u.contentsOf(t.path)
		if err == nil && i > 0 && path.Dir(list[i-1].path) == path.Dir(t.path) {
			err = errors.Join(u.checkDiff(list[i-1], t), u.checkDiff(t, list[i-1]))
		}
		if err != nil || !maps.Equal(got, t.contents) {
			return cmp.Or(err, fmt.Errorf("SN2: %s has changed", t.path))
		}
	}
	return nil
}

// moveToClone empties the tree, and continues the story in a clone of a snapshot.
func (s *story) moveToClone(t takenSnapshot, root string) error {
	u := s.users[0]
	return errors.Join(s.empty(), u.mkdir(root), u.on(t.path, func(_ *client.Caller, from wire.Ino) error {
		return u.on(root, func(_ *client.Caller, to wire.Ino) error {
			s.root, s.states = root+"/", append(s.states, t.contents)
			_, err := snapclone.Tree(s.Context(), u.Client, from, to)
			return err
		})
	}), u.setxattr(root+"/far", "ceph.dir.pin", "1"))
}

func (s *story) empty() (err error) {
	for name := range s.states[len(s.states)-1] {
		err = errors.Join(err, s.users[0].remove(s.root+name))
	}
	return err
}

// nothingLeft deletes all files and snapshots, and looks at the disks (SN7).
func (s *story) nothingLeft(list []takenSnapshot, reader *user) error {
	err := errors.Join(s.empty(), reader.writeFile("outside", nil), reader.remove("outside"))
	for _, t := range list {
		err = errors.Join(err, reader.inDir("rmdir", t.path, reader.Rmdir))
	}
	for _, u := range s.clients { // they have references to deleted files
		err = errors.Join(err, u.Close(s.Context()))
	}
	time.Sleep(4 * time.Minute)
	for _, disk := range s.disks {
		for _, pg := range disk.PGs() {
			for _, o := range disk.ListObjects(pg, "", 1000) {
				if id, _ := wire.ParseLayer(o.Name); id != 0 || pg.Pool == 2 || strings.HasPrefix(o.Name, "holds.") {
					return fmt.Errorf("SN7: object %s is left", o.Name)
				}
			}
		}
	}
	return err
}

func runStory(c *cluster, seed uint64) error {
	c.command("fs", "set", "ranks", "2")
	s := &story{cluster: c, rng: rand.New(rand.NewPCG(seed, 37)), users: [2]*user{c.mount(), c.mount()}, root: "t/", states: []contents{{}}}
	u := c.mount()
	time.Sleep(5 * time.Second)
	err := errors.Join(u.mkdir("t"), u.mkdir("t/d"), u.mkdir("t/far"), u.setxattr("t/far", "ceph.dir.pin", "1"),
		u.setxattr("t", wire.DirLayoutXattr, "stripe_unit=65536 object_size=65536"))
	var list []takenSnapshot
	for round := 0; round < 16 && err == nil; round++ {
		var t takenSnapshot
		t, err = s.snapshot(u)
		list = append(list, t)
		if err == nil && round%6 == 5 {
			err = s.moveToClone(list[s.rng.IntN(len(list))], fmt.Sprint("clone", round))
		}
		if i := s.rng.IntN(2 * len(list)); err == nil && i < len(list) {
			err = u.inDir("rmdir", list[i].path, u.Rmdir)
			list = slices.Delete(list, i, i+1)
		}
		if err == nil && round%4 == 3 {
			time.Sleep(29 * time.Second) // the next round runs beside the trimming
			err = s.verify(list)
			time.Sleep(900 * time.Millisecond)
		}
	}
	if err != nil {
		return err
	}
	return s.nothingLeft(list, u)
}

func TestSnapshotsAndClonesUnderFaults(t *testing.T) {
	forSeeds(t, 6, func(c *cluster, seed uint64) { c.must(runStory(c, seed)) })
}

// loseLeader kills rank 0 at each moment of a cut. The other rank must then go on without it (SN8).
func loseLeader(c *cluster) error {
	c.command("fs", "set", "ranks", "2")
	taker, writer := c.mount(), c.mount()
	time.Sleep(5 * time.Second)
	var far wire.Ino
	c.must(errors.Join(taker.mkdir("t"), taker.mkdir("t/far"), taker.setxattr("t/far", "ceph.dir.pin", "1"), taker.mkdir("t/.snap/first")))
	for delay := time.Duration(0); delay < 20*time.Millisecond; delay += time.Millisecond {
		time.Sleep(5 * time.Second)
		c.must(errors.Join(writer.writeFile("t/far/f", large("x")), writer.on("t/far", func(_ *client.Caller, ino wire.Ino) error {
			far = ino
			return nil
		})))
		leader, taken := c.activeMDS(), make(chan error)
		go func() { taken <- taker.mkdir(fmt.Sprint("t/.snap/", delay)) }()
		time.Sleep(delay)
		c.kill(leader)
		time.Sleep(10 * time.Millisecond)
		changed := make(chan error, 1)
		go func() {
			changed <- call(func(k *client.Caller) error {
				_, err := writer.Setattr(k, far, client.SetAttr{Set: wire.SetMode, Attr: wire.SetAttr{Mode: 0o700}})
				return err
			})
		}()
		time.Sleep(5 * time.Second)
		frozen := len(changed) == 0
		c.start(leader)
		c.must(errors.Join(<-taken, <-changed))
		if frozen {
			return fmt.Errorf("SN8: rank 1 waits for rank 0, which was killed %v into a snapshot", delay)
		}
	}
	return nil
}

func TestRankThawsWithoutTheLeader(t *testing.T) {
	simulate(t, func(c *cluster) { c.must(loseLeader(c)) })
}

func TestSeededSnapshotBugsAreCaught(t *testing.T) {
	for rule, bug := range map[string]mds.Fault{"SN1": mds.FaultSnapUnstored, "SN2": mds.FaultSnapUnmarked,
		"SN3": mds.FaultSnapTableUnread, "SN4": mds.FaultSnapPurged, "SN5": mds.FaultSnapMovedOut,
		"SN6": mds.FaultSnapWritersGoOn, "SN7": mds.FaultSnapUntrimmed, "SN8": mds.FaultSnapNeverThaws, "SN9": mds.FaultSnapStatsLag} {
		var found error
		for seed := uint64(1); seed <= 200 && found == nil; seed++ {
			simulateWith(t, bug, func(c *cluster) {
				if rule == "SN8" {
					found = loseLeader(c)
				} else {
					found = runStory(c, seed)
				}
			})
		}
		t.Logf("%s: %.100v", rule, found)
		if found == nil {
			t.Errorf("%s: no seed notices the bug", rule)
		}
	}
}

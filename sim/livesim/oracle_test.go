package livesim

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

var drawnNames = []string{"d/0", "d/1", "d/2", "d/3", "d/4", "d/5", "d/6", "e/0", "e/1"}

// absentee is a program that makes drawn calls while its host is cut off.
type absentee struct {
	outage
	history
	rng      *rand.Rand
	believed tree
	files    map[int]*file
	lock     *file
	locked   bool
	back     atomic.Bool

	atCut   int // calls before the outage
	contest func()
}

// After a return, the tree is what some prefix of the absent program's calls, and all of the peer's, give.
// A program that has lost some then destroys nothing.
func TestReturnLeavesAPrefixOfDrawnCalls(t *testing.T) {
	forSeeds(t, 16, func(c *cluster, seed uint64) {
		a := &absentee{outage: newOutage(c), rng: rand.New(rand.NewPCG(seed, 0)), files: map[int]*file{}}
		a.prepare()
		takesLock, patches := seed%4 == 0, seed%2 == 1
		conflict := pick(a.rng, []func(string){a.replace, a.replace, a.delete, a.removeDir})
		if patches {
			conflict = a.patch
		}
		var program sync.WaitGroup
		cut := make(chan struct{})
		program.Go(func() { a.run(cut, takesLock, takesLock || patches) })
		<-cut
		synctest.Wait() // the program has ended, or waits
		a.contest()
		time.Sleep(5 * time.Second)
		name := a.contestedName()
		a.evict()
		if takesLock {
			a.must(a.mustOpen(a.peer, "lock").flock(wire.LockWrite, false))
		}
		conflict(name)
		a.must(a.peer.sync())
		a.back.Store(true)
		a.away.setCut(false)
		program.Wait()
		time.Sleep(30 * time.Second)
		if takesLock {
			a.calls = a.calls[:a.atCut] // nothing that it has done since may stay
		}
		a.judge()
		if a.Failed() {
			a.Logf("the peer has used %s after %d calls of\n%v\nthen %v, failed %t; lost: %v",
				name, a.atCut, a.calls, a.waited, a.failed, a.away.Losses())
		}
	})
}

func (c drawnCall) String() string {
	return fmt.Sprintf("%s #%d %s %s %d+%d", c.verb, c.file, c.name, c.to, c.off, len(c.data))
}

func (a *absentee) prepare() {
	a.delegate("d")
	a.must(errors.Join(a.away.mkdir("e"), a.away.writeFile("e/first", nil), a.away.remove("e/first")))
	a.lock = a.mustOpen(a.away, "lock")
	a.believed = tree{names: map[string]int{}, data: map[int]string{}}
	for i, name := range drawnNames[:4] {
		for _, c := range []drawnCall{{verb: creates, file: i + 1, name: name}, {verb: writes, file: i + 1, data: string(large(name))}} {
			a.must(a.perform(c))
			a.believed.apply(c)
		}
	}
	a.must(a.away.sync())
	a.start = a.believed.clone()
}

// run ends with the first call that has waited for the return. With losesLock it has the lock when
// the outage begins. With syncs it has no unsynced writes then. If a conflict cost one of those, what has
// reached the cluster after it would stay, as in a crash.
func (a *absentee) run(cut chan<- struct{}, losesLock, syncs bool) {
	before := a.rng.IntN(12)
	for i := range before + 30 {
		if i == before {
			if losesLock {
				a.must(a.perform(drawnCall{verb: locks}))
			}
			if syncs {
				a.must(a.away.sync())
			}
			a.contest = a.cutOffFirst()
			a.atCut = len(a.calls)
			close(cut)
		}
		c := a.draw(i >= before)
		err := a.perform(c)
		if a.back.Load() {
			a.waited, a.failed = &c, err != nil
			return
		}
		if err != nil {
			a.Errorf("%v: %v", c, err)
		}
		a.believed.apply(c)
		a.calls = append(a.calls, c)
		if i < before {
			time.Sleep(upTo(a.rng, pick(a.rng, []time.Duration{time.Millisecond, 100 * time.Millisecond})))
		}
	}
}

// draw seldom returns a call that needs the cluster while that is away.
func (a *absentee) draw(away bool) drawnCall {
	name, to := pick(a.rng, drawnNames), pick(a.rng, drawnNames)
	file := a.believed.names[name]
	size := len(a.believed.data[file])
	mayWait := !away || a.rng.IntN(12) == 0
	data := strings.Repeat(fmt.Sprintf("<%d>", len(a.calls)), 1+a.rng.IntN(8))
	switch dice := a.rng.IntN(16); {
	case file == 0:
		return drawnCall{verb: creates, file: len(a.files) + 1, name: name}
	case dice == 0:
		return drawnCall{verb: unlinks, file: file, name: name}
	case dice < 3 && to != name && (mayWait || a.believed.names[to] == 0):
		return drawnCall{verb: renames, file: file, name: name, to: to}
	case dice < 5 && mayWait:
		return drawnCall{verb: truncates, file: file, off: a.rng.IntN(size + 10)}
	case dice < 7 && mayWait:
		return drawnCall{verb: fsyncs, file: file}
	case dice < 9 && a.locked && mayWait:
		return drawnCall{verb: unlocks}
	case dice < 10 && !a.locked && mayWait:
		return drawnCall{verb: locks}
	case dice < 13:
		return drawnCall{verb: writes, file: file, off: a.rng.IntN(min(size, 20) + 1), data: data}
	}
	return drawnCall{verb: writes, file: file, off: size, data: data}
}

func (a *absentee) perform(c drawnCall) (err error) {
	switch f := a.files[c.file]; c.verb {
	case creates:
		a.files[c.file] = &file{u: a.away}
		return a.away.inDir("create", c.name, func(k *client.Caller, dir wire.Ino, base string) error {
			_, a.files[c.file].File, err = a.away.Create(k, dir, base, 0o644, 0, syscall.O_WRONLY|syscall.O_CREAT|syscall.O_EXCL)
			return err
		})
	case writes:
		return f.write([]byte(c.data), uint64(c.off))
	case fsyncs:
		return f.fsync()
	case renames:
		return a.away.rename(c.name, c.to)
	case unlinks:
		return a.away.remove(c.name)
	case truncates:
		return f.setattr(client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: uint64(c.off)}})
	case locks:
		a.locked = true
		return a.lock.flock(wire.LockWrite, false)
	}
	a.locked = false
	return a.lock.flock(wire.LockUnlock, false)
}

// contestedName prefers a file that the program has used during the outage.
func (a *absentee) contestedName() string {
	names := []string{pick(a.rng, drawnNames)}
	for _, c := range a.calls[a.atCut:] {
		for _, name := range drawnNames {
			if name == c.name || c.file != 0 && a.believed.names[name] == c.file {
				names = append(names, name)
			}
		}
	}
	return pick(a.rng, names)
}

// replace lets the peer write a file anew.
func (a *absentee) replace(name string) {
	content := string(large("peer"))
	f, err := a.peer.open(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC)
	a.must(err)
	a.must(errors.Join(f.write([]byte(content), 0), f.close()))
	a.conflict = func(t tree) func(tree) bool {
		if t.names[name] == 0 {
			t.names[name] = theirs
		}
		t.data[t.names[name]] = content
		return func(t tree) bool { return t.data[t.names[name]] == content }
	}
}

// patch lets the peer overwrite the start of a file. Unlike replace, that hides no lost write.
func (a *absentee) patch(name string) {
	a.must(a.peer.writeFile(name, []byte("!")))
	a.conflict = func(t tree) func(tree) bool {
		if t.names[name] == 0 {
			t.names[name] = theirs
		}
		t.apply(drawnCall{verb: writes, file: t.names[name], data: "!"})
		content := t.data[t.names[name]]
		return func(t tree) bool { return t.data[t.names[name]] == content }
	}
}

// delete lets the peer remove a name, if it sees that.
func (a *absentee) delete(name string) {
	err := a.peer.remove(name)
	if !errors.Is(err, syscall.ENOENT) {
		a.must(err)
	}
	a.conflict = func(t tree) func(tree) bool {
		same := (t.names[name] != 0) == (err == nil)
		delete(t.names, name)
		return func(tree) bool { return same }
	}
}

// removeDir lets the peer remove the directory e, if it sees it empty.
func (a *absentee) removeDir(string) {
	err := a.peer.inDir("rmdir", "e", a.peer.Rmdir)
	if !errors.Is(err, syscall.ENOTEMPTY) {
		a.must(err)
	}
	a.conflict = func(t tree) func(tree) bool {
		inside := func(t tree) bool { return t.names["e/0"] != 0 || t.names["e/1"] != 0 }
		same := inside(t) == (err != nil)
		return func(t tree) bool { return same && (err != nil || !inside(t)) }
	}
}

func (a *absentee) contentsAt(u *user) map[string]string {
	contents := map[string]string{}
	for _, name := range drawnNames {
		if data, err := u.readFile(name); !errors.Is(err, syscall.ENOENT) {
			a.must(err)
			contents[name] = string(data)
		}
	}
	return contents
}

// dropWithheldDeletions takes the listed ones out of the calls: "Earlier deletions are withheld too, unless
// their name was used again" (guarantees.md).
func (a *absentee) dropWithheldDeletions() {
	for _, l := range a.away.Losses().Losses {
		if l.What != "unlink" || !strings.Contains(l.Cause, "the older file was kept") {
			continue
		}
		for i, c := range slices.Backward(a.calls) {
			if "/"+c.name != l.Path && "/"+c.to != l.Path {
				continue
			}
			if c.verb == unlinks {
				a.calls = slices.Delete(a.calls, i, i+1)
			}
			break
		}
	}
}

func (a *absentee) judge() {
	contents := a.contentsAt(a.peer)
	if own := a.contentsAt(a.away); !maps.Equal(own, contents) {
		a.Errorf("the peer reads\n%.60q\nand the returned host\n%.60q", contents, own)
	}
	a.dropWithheldDeletions()
	lengths := a.prefixes(contents)
	if len(lengths) == 0 {
		a.Errorf("no prefix gives\n%.60q", contents)
		return
	}
	longest := slices.Max(lengths)
	if longest == len(a.calls) {
		return
	}
	if slices.ContainsFunc(a.calls[longest:], func(c drawnCall) bool { return c.verb == fsyncs }) {
		a.Errorf("only %d calls are left, and a later one was an fsync", longest)
	}
	for name, data := range contents {
		if w := a.waited; data != "" && (w == nil || w.verb != creates || w.name != name) {
			a.expectLost("a later overwrite of "+name, a.away.writeFile(name, []byte("x")))
			a.expectLost("a later deletion of "+name, a.away.remove(name))
		}
	}
}

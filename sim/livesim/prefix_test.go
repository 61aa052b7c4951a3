package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// script makes random calls, and keeps the tree that each prefix of them gives.
type script struct {
	*user
	rng   *rand.Rand
	open  map[string]*file
	trees []map[string][]byte
	names [][]string // that each call has changed
	calls []scriptCall
}

// scriptCall says what a call has done to which file.
type scriptCall struct {
	file    *file
	deletes bool
	makes   string // a name
}

// nextMaker counts the calls from call i to the next that makes its name, or returns -1.
func (s *script) nextMaker(i int) int {
	return slices.IndexFunc(s.calls[i:], func(c scriptCall) bool { return c.makes == s.names[i][0] })
}

// keptBefore returns how many calls a return keeps if one conflicts. An earlier deletion of an older file counts as
// a conflict if its name is used again.
func (s *script) keptBefore(conflict int, older map[*file]bool) int {
	for i, call := range s.calls[:conflict] {
		if conflict < len(s.calls) && call.deletes && older[call.file] && s.nextMaker(i) >= 0 {
			return i
		}
	}
	return conflict
}

var scriptNames = []string{"d/0", "d/1", "d/2", "d/3", "d/4", "d/5", "d/6", "d/7"}

func (s *script) step() (err error) {
	tree := maps.Clone(s.trees[len(s.trees)-1])
	name, other := pick(s.rng, scriptNames), pick(s.rng, scriptNames)
	changed, call := []string{name}, scriptCall{file: s.open[name]}
	switch dice := s.rng.IntN(6); {
	case tree[name] == nil:
		s.open[name], err = s.user.open(name, os.O_WRONLY|os.O_CREATE)
		tree[name] = []byte{}
		call = scriptCall{file: s.open[name], makes: name}
	case dice == 0:
		err = errors.Join(s.open[name].close(), s.remove(name))
		delete(tree, name)
		call.deletes = true
	case dice < 3 && tree[other] == nil:
		err = s.rename(name, other)
		tree[other], s.open[other] = tree[name], s.open[name]
		delete(tree, name)
		changed = append(changed, other)
		call.makes = other
	default:
		data := fmt.Appendf(nil, "call %d.", len(s.names))
		err = s.open[name].write(data, uint64(len(tree[name])))
		tree[name] = slices.Concat(tree[name], data)
	}
	s.trees = append(s.trees, tree)
	s.names = append(s.names, changed)
	s.calls = append(s.calls, call)
	return err
}

// The tree is what all calls of the peer give, and those of the absent program up to the first conflict.
func TestReturnReplaysAPrefix(t *testing.T) {
	forSeeds(t, 12, func(c *cluster, seed uint64) {
		o, synced := newOutage(c), map[string][]byte{}
		s := &script{user: o.away, rng: rand.New(rand.NewPCG(seed, 0)), open: map[string]*file{}, trees: []map[string][]byte{synced}}
		o.delegate("d")
		older := map[*file]bool{}
		for _, name := range scriptNames[:4] {
			s.open[name], synced[name] = o.mustOpen(o.away, name), large(name)
			older[s.open[name]] = true
			o.must(s.open[name].write(synced[name], 0))
		}
		o.must(o.away.sync())
		contest := o.cutOffFirst()
		for range 24 {
			o.must(s.step())
		}
		o.must(o.away.as(2).writeFile("d/bystander", []byte("kept")))
		contest()
		o.evict()
		theirs, content := pick(s.rng, scriptNames), bytes.Repeat(large("peer"), 2)
		o.must(errors.Join(o.peer.writeFile(theirs, content), o.peer.sync()))
		o.away.setCut(false)
		if seed%3 == 0 { // it is evicted again during its reclaim
			for instance := o.away.Instance(); o.away.Instance() == instance; {
				time.Sleep(time.Millisecond)
			}
			time.Sleep(upTo(s.rng, 40*time.Millisecond))
			o.away.setCut(true)
			o.failOver()
			o.away.setCut(false)
		}
		time.Sleep(30 * time.Second)

		prefix := slices.IndexFunc(s.names, func(names []string) bool { return slices.Contains(names, theirs) })
		if prefix < 0 {
			prefix = len(s.names)
		}
		prefix = s.keptBefore(prefix, older)
		want := s.trees[prefix]
		for i, call := range s.calls[:prefix] { // the contested data is lost, which withholds other deletions
			name := s.names[i][0]
			if call.deletes && older[call.file] && s.nextMaker(i) < 0 {
				want[name] = s.trees[i][name]
			}
		}
		want[theirs] = content
		for _, name := range scriptNames {
			o.peer.expect(name, want[name])
			o.away.expect(name, want[name])
		}
		o.peer.expect("d/bystander", []byte("kept"))
		if o.Failed() {
			o.Logf("the peer has written %s; want %d of the calls on %v; lost: %v", theirs, prefix, s.names, o.away.Losses())
		}
	})
}

func TestDeletionThatWaitsBehindALostCopyFails(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.must(errors.Join(o.peer.writeFile("original", []byte("only")), o.peer.sync()))
		o.must(errors.Join(o.peer.mkdir("far"), o.peer.writeFile("far/original", nil)))
		copied := o.mustOpen(o.away, "copy")
		o.cutOff()
		o.must(copied.write([]byte("only"), 0))
		removed, made := make(chan error, 1), make(chan error, 1)
		go func() { removed <- o.away.remove("original") }()
		afterLookup := make(chan error, 1)
		go func() { afterLookup <- o.away.remove("far/original") }()
		marked := make(chan error, 1)
		go func() { marked <- o.away.mkdir("done") }()
		go func() { made <- o.away.as(2).mkdir("bystander") }()
		o.evict()
		o.must(o.peer.writeFile("copy", []byte("peer")))
		o.comeBack("data /copy")
		o.expectLost("the deletion", <-removed)
		o.expectLost("the deletion whose lookup has waited", <-afterLookup)
		o.expectLost("the marker", <-marked)
		o.must(<-made)
		o.peer.expect("original", []byte("only"))
		for range 2 {
			o.expectLost("fsync", copied.fsync())
			o.expectLost("a write behind the lost one", copied.write([]byte("more"), 4))
			o.expectLost("ftruncate", copied.setattr(client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: 99}}))
		}
		o.expectLost("a deletion before the close", o.away.remove("original"))
		o.expectLost("close", copied.close())
		o.must(o.away.writeFile("copy", []byte("again")))
		o.must(o.away.remove("far/original"))
	})
}

func TestWriteAfterAReplacingRenameIsRestored(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		contest := o.cutOffFirst()
		f := o.mustOpen(o.away, "d/tmp")
		o.must(errors.Join(o.away.rename("d/tmp", "d/a"), f.write([]byte("new"), 0)))
		contest()
		o.evict()
		o.comeBack()
		o.peer.expect("d/a", []byte("new"))
	})
}

func (o outage) expectLost(what string, err error) {
	o.Helper()
	if !errors.Is(err, client.ErrLost) {
		o.Errorf("%s: %v, want the loss", what, err)
	}
}

func (f *file) setattr(s client.SetAttr) error {
	return f.u.call(func(k *client.Caller) error {
		_, err := f.u.Fsetattr(k, f.File, s)
		return err
	})
}

func TestProgramThatHasLostALockChangesNothingUntilItCloses(t *testing.T) {
	duringOutage(t, func(o outage) {
		locked, guarded := o.mustOpen(o.away, "lock"), o.mustOpen(o.away, "guarded")
		o.must(locked.flock(wire.LockWrite, false))
		o.cutOff()
		o.must(errors.Join(guarded.write([]byte("late"), 0), guarded.close()))
		waited := make(chan error, 1)
		time.AfterFunc(time.Second, func() { waited <- o.away.mkdir("waited") })
		o.evict()
		o.must(o.mustOpen(o.peer, "lock").flock(wire.LockWrite, false))
		o.comeBack("locks /lock", "data /guarded")
		o.peer.expect("guarded", []byte{})
		o.expectLost("a call that has waited", <-waited)

		o.expectLost("the first sync", o.away.sync())

		// Another program earns the caps with which these calls need no rank.
		outage{o.cluster, o.away.as(2), o.peer}.delegate("d")
		journal := o.mustOpen(o.away.as(2), "d/journal")
		o.must(journal.write([]byte("kept"), 0))
		journal.u = o.away
		changeAll := func(check func(string, error)) {
			check("write", journal.write([]byte("x"), 0))
			check("shrink", journal.setattr(client.SetAttr{Set: wire.SetSize}))
			check("grow", journal.setattr(client.SetAttr{Set: wire.SetSize, Attr: wire.SetAttr{Size: 99}}))
			check("utimes", journal.setattr(client.SetAttr{Set: wire.SetMtime}))
			check("chmod", journal.setattr(client.SetAttr{Set: wire.SetMode}))
			check("create", o.away.writeFile("d/new", nil))
			check("unlink", o.away.remove("d/a"))
			check("rename", o.away.rename("d/b", "d/e"))
			check("mkdir", o.away.mkdir("made"))
			check("snapshot", o.away.mkdir("d/.snap/s"))
			check("zero", o.away.call(func(k *client.Caller) error { return o.away.Fallocate(k, journal.File, 0, 2, client.FallocZero) }))
			_, err := o.away.open("read", syscall.O_WRONLY|syscall.O_TRUNC)
			check("O_TRUNC", err)
		}
		changeAll(o.expectLost)
		o.peer.expect("d/journal", []byte("kept"))
		o.away.expect("read", large("read"))
		o.expectLost("close", locked.close())
		changeAll(func(what string, err error) {
			if err != nil {
				o.Errorf("%s after the close: %v", what, err)
			}
		})
	})
}

// A close returns while the host is cut off, so the program no longer has the lock that the rank frees.
func TestChangesUnderAReleasedLockYieldToItsNextHolder(t *testing.T) {
	for _, taken := range []bool{false, true} {
		duringOutage(t, func(o outage) {
			locked, guarded := o.mustOpen(o.away, "lock"), o.mustOpen(o.away, "guarded")
			o.must(locked.flock(wire.LockWrite, false))
			o.cutOff()
			o.must(errors.Join(guarded.write([]byte("late"), 0), locked.close()))
			o.evict()
			if taken {
				o.must(o.mustOpen(o.peer, "lock").flock(wire.LockWrite, false))
				o.comeBack("data /guarded")
				o.peer.expect("guarded", []byte{})
			} else {
				o.comeBack()
				o.peer.expect("guarded", []byte("late"))
			}
			o.must(o.away.mkdir("later"))
		})
	}
}

func TestOperatorFencesAClientThatIsAlreadyEvicted(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		o.cutOff()
		o.must(o.away.remove("d/a"))
		o.evict()
		o.command("blocklist", "add", o.away.Instance().String())
		o.comeBack("unlink /d/a")
		o.peer.expect("d/a", []byte("old"))
	})
}

package livesim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// outage has a client that will be cut off, and its peer.
type outage struct {
	*cluster
	away, peer *user
}

func newOutage(c *cluster) outage {
	o := outage{c, c.mount(), c.mount()}
	// A client buffers only under space grants, which it gets with its first write.
	o.must(errors.Join(o.away.writeFile("read", large("read")), o.away.sync()))
	return o
}

func duringOutage(t *testing.T, test func(outage)) {
	simulate(t, func(c *cluster) { test(newOutage(c)) })
}

func (o outage) mustOpen(u *user, name string) *file {
	o.Helper()
	f, err := u.open(name, os.O_RDWR|os.O_CREATE)
	o.must(err)
	return f
}

// cutOff cuts the client off while another of its programs has buffered data for the file "contested".
func (o outage) cutOff() { o.cutOffFirst()() }

// cutOffFirst is cutOff whose write is left to the result. That write will be lost, and the return withholds
// the removals that follow it.
func (o outage) cutOffFirst() (contest func()) {
	f := o.mustOpen(o.away.as(99), "contested")
	o.must(f.fsync())
	o.away.setCut(true)
	return func() { o.must(errors.Join(f.write(large("mine"), 0), f.close())) }
}

// evict returns when the peer has changed that file.
func (o outage) evict() {
	if err := errors.Join(o.peer.writeFile("contested", []byte("theirs")), o.peer.sync()); err != nil {
		o.Error(err)
	}
}

// comeBack reconnects the client, and checks what it then lists as lost besides the contested data.
func (o outage) comeBack(want ...string) {
	o.Helper()
	instance := o.away.Instance()
	o.away.setCut(false)
	time.Sleep(2 * time.Second)
	if o.away.Instance() == instance {
		o.Fatal("the client was not evicted, or does not know it yet")
	}
	o.expectLosses(append(want, "data /contested"))
}

func (o outage) expectLosses(want []string) {
	o.Helper()
	var got []string
	for _, l := range o.away.Losses().Losses {
		got = append(got, l.What+" "+l.Path)
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		o.Errorf("lost %q, want %q", got, want)
	}
}

// delegate makes a directory with the files a to d, which the client then changes without the rank.
func (o outage) delegate(dir string) {
	o.must(o.away.mkdir(dir))
	for _, name := range []string{"a", "b", "c", "d"} {
		o.must(o.away.writeFile(dir+"/"+name, []byte("old")))
	}
	o.must(o.away.sync())
}

func TestEvictionCostsOnlyTheContestedFile(t *testing.T) {
	duringOutage(t, func(o outage) {
		closed, small := o.mustOpen(o.away, "closed"), o.mustOpen(o.away, "small")
		synced, locked := o.mustOpen(o.away, "synced"), o.mustOpen(o.away, "locked")
		o.must(errors.Join(locked.flock(wire.LockWrite, false), o.away.sync()))
		read := o.mustOpen(o.away, "read")
		o.cutOff()
		o.must(errors.Join(closed.write(large("closed"), 0), closed.close(), small.write([]byte("small"), 0), small.close(),
			synced.write(large("synced"), 0), locked.write([]byte("locked"), 0)))
		var calls sync.WaitGroup
		for _, call := range []func() error{synced.fsync, func() error { return o.away.mkdir("made") },
			func() error { _, err := read.read(); return err }} {
			calls.Go(func() {
				if err := call(); err != nil {
					o.Errorf("a call in progress: %v", err)
				}
			})
		}
		o.evict()
		o.comeBack()
		calls.Wait()
		o.peer.expect("closed", large("closed"))
		o.peer.expect("small", []byte("small"))
		o.peer.expect("synced", large("synced"))
		o.peer.expect("locked", []byte("locked"))
		if err := o.mustOpen(o.peer, "locked").flock(wire.LockWrite, false); !errors.Is(err, syscall.EAGAIN) {
			o.Errorf("the peer locks the locked file: %v", err)
		}
		o.must(locked.close())
		o.away.expect("contested", []byte("theirs"))
	})
}

func TestFileThatAnotherClientHasChangedIsNotWrittenBack(t *testing.T) {
	uses := map[string]func(o outage) (want []byte){
		"written": func(o outage) []byte { o.must(o.peer.writeFile("f", []byte("peer"))); return []byte("peer") },
		"removed": func(o outage) []byte { o.must(o.peer.remove("f")); return nil },
		"truncated": func(o outage) []byte {
			o.must(call(func(k *client.Caller) error {
				ino, err := o.peer.resolve(k, "f")
				if err == nil {
					_, err = o.peer.Setattr(k, ino, client.SetAttr{Set: wire.SetSize})
				}
				return err
			}))
			return []byte{}
		},
	}
	for name, use := range uses {
		t.Run(name, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				f := o.mustOpen(o.away, "f")
				o.cutOff()
				o.must(f.write(large("late"), 0))
				o.evict()
				want := use(o)
				time.Sleep(10 * time.Second) // the peer wants no caps any more
				o.comeBack("data /f")
				if err := f.fsync(); !errors.Is(err, client.ErrLost) {
					o.Errorf("fsync: %v, want the loss", err)
				}
				o.peer.expect("f", want)
			})
		})
	}
}

func TestLockThatAnotherClientHasHeldIsLost(t *testing.T) {
	duringOutage(t, func(o outage) {
		theirs := o.mustOpen(o.peer, "lock")
		ours := o.mustOpen(o.away, "lock")
		o.must(ours.flock(wire.LockWrite, false))
		o.cutOff()
		o.evict()
		o.must(errors.Join(theirs.flock(wire.LockWrite, false), theirs.flock(wire.LockUnlock, false)))
		o.comeBack("locks /lock")
		if err := ours.write([]byte("x"), 0); !errors.Is(err, client.ErrLost) {
			o.Errorf("write under the lost lock: %v", err)
		}
		o.must(theirs.flock(wire.LockWrite, false))
	})
}

func TestOnlyALockOfTheSameRangeAndKindCostsAnAbsentClient(t *testing.T) {
	duringOutage(t, func(o outage) {
		kept, lost := o.mustOpen(o.away, "kept"), o.mustOpen(o.away, "lost")
		o.must(errors.Join(kept.lockByte(wire.LockWrite, 5), lost.lockByte(wire.LockWrite, 5), o.away.sync()))
		o.cutOff()
		o.evict()
		beside, same := o.mustOpen(o.peer, "kept"), o.mustOpen(o.peer, "lost")
		o.must(errors.Join(beside.lockByte(wire.LockWrite, 4), beside.flock(wire.LockWrite, false)))
		o.must(errors.Join(same.lockByte(wire.LockRead, 4), same.lockByte(wire.LockRead, 5), same.lockByte(wire.LockUnlock, 5)))
		o.failOver()
		o.must(beside.lockByte(wire.LockWrite, 6))
		o.comeBack("locks /lost")
		if err := beside.lockByte(wire.LockRead, 5); !errors.Is(err, syscall.EAGAIN) {
			o.Errorf("the peer locks the locked byte: %v", err)
		}
	})
}

func TestDataUnderALockSurvivesALockOfAnotherRange(t *testing.T) {
	duringOutage(t, func(o outage) {
		f := o.mustOpen(o.away, "f")
		o.must(errors.Join(f.lockByte(wire.LockWrite, 5), o.away.sync()))
		o.cutOff()
		o.must(f.write(large("late"), 0))
		o.evict()
		theirs, err := o.peer.open("f", os.O_RDONLY)
		o.must(err)
		o.must(theirs.lockByte(wire.LockRead, 4))
		o.comeBack()
		o.peer.expect("f", large("late"))
	})
}

func TestAsynchronousChangesAreReplayedUnlessTheirFilesWereUsed(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		contest := o.cutOffFirst()
		o.must(errors.Join(o.away.writeFile("d/new", large("new")), o.away.mkdir("d/sub"), o.away.writeFile("d/sub/f", []byte("f")),
			o.away.writeFile("d/tmp", []byte("new a")), o.away.rename("d/tmp", "d/a"), o.away.remove("d/b"),
			o.away.as(2).remove("d/c"), o.away.as(3).writeFile("d/tmp", []byte("new d")), o.away.as(3).rename("d/tmp", "d/d"),
			o.away.writeFile("d/taken", []byte("ours"))))
		contest()
		o.evict()
		o.must(errors.Join(o.peer.writeFile("d/c", []byte("peer")), o.peer.writeFile("d/d", []byte("peer")),
			o.peer.writeFile("d/taken", []byte("peer"))))
		o.comeBack("unlink /d/b", "unlink /d/c", "rename /d/tmp", "create /d/taken", "data /d/taken")
		for name, want := range map[string][]byte{"new": large("new"), "sub/f": []byte("f"), "a": []byte("new a"), "b": []byte("old"),
			"c": []byte("peer"), "d": []byte("peer"), "tmp": []byte("new d"), "taken": []byte("peer")} {
			o.peer.expect("d/"+name, want)
			o.away.expect("d/"+name, want)
		}
	})
}

func TestChangeWhoseReplyWasLostIsNotRepeated(t *testing.T) {
	duringOutage(t, func(o outage) {
		contested := o.mustOpen(o.away, "contested")
		o.must(contested.fsync())
		time.Sleep(time.Second) // or mkdir, as the third change in a row, would first ask for a delegation
		o.net.setDelay(o.activeMDS(), o.away.host, time.Minute)
		made := make(chan error, 1)
		go func() { made <- o.away.mkdir("made") }()
		time.Sleep(time.Millisecond)
		if len(made) > 0 {
			o.Fatal("mkdir did not wait for the rank")
		}
		o.away.setCut(true)
		o.net.reset(o.away.host)
		o.net.setDelay(o.activeMDS(), o.away.host, 0)
		o.must(contested.write(large("mine"), 0))
		o.evict()
		o.must(o.peer.writeFile("made/f", []byte("f")))
		o.comeBack()
		o.must(<-made)
	})
}

func TestNothingIsWrittenBackAfterAnOperatorsFence(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.cutOff()
		o.command("blocklist", "add", o.away.Instance().String())
		o.comeBack()
		o.peer.expect("contested", []byte{})
	})
}

func TestClientThatMissesAFailoverWritesBack(t *testing.T) {
	duringOutage(t, func(o outage) {
		f := o.mustOpen(o.away, "f")
		o.cutOff()
		o.must(f.write(large("f"), 0))
		o.kill(o.activeMDS())
		o.evict()
		o.comeBack()
		o.peer.expect("f", large("f"))
	})
}

// Its own caps of before the eviction would otherwise stand in its way for up to 20 s.
func TestClientWorksSoonAfterItsNetworkReturns(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.cutOff()
		var peer sync.WaitGroup
		defer peer.Wait()
		peer.Go(o.evict)
		time.Sleep(11 * time.Second) // it is fenced, and the rank still waits for its caches
		o.away.setCut(false)
		began := time.Now()
		f := o.mustOpen(o.away, "new")
		o.must(errors.Join(f.write(large("new"), 0), f.fsync()))
		if took := time.Since(began); took > 2*time.Second {
			o.Errorf("took %v of virtual time", took)
		}
	})
}

// Without its lease a rank sends nothing, revokes included.
func TestOutageOfTheMonitorsEvictsNobody(t *testing.T) {
	duringOutage(t, func(o outage) {
		f, instance := o.mustOpen(o.away, "f"), o.away.Instance()
		o.net.setCut("mon.a", true)
		time.AfterFunc(19*time.Second, func() { o.net.setCut("mon.a", false) })
		time.Sleep(4 * time.Second)
		o.must(f.write(large("f"), 0))
		o.peer.expect("f", large("f"))
		time.Sleep(5 * time.Second)
		if o.away.Instance() != instance {
			o.Error(errEvicted)
		}
	})
}

func TestRenameOfAFileThatLostItsDataFails(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.must(o.away.writeFile("target", []byte("old")))
		o.cutOff()
		o.evict()
		o.comeBack()
		if err := o.away.rename("contested", "target"); !errors.Is(err, client.ErrLost) {
			o.Errorf("rename: %v, want the loss", err)
		}
		o.peer.expect("target", []byte("old"))
	})
}

// A client replaces a file again and again, and is killed or evicted at any moment.
func TestReplacedFileIsNeverEmpty(t *testing.T) {
	forSeeds(t, 12, func(c *cluster, seed uint64) {
		rng, writer, reader := rand.New(rand.NewPCG(seed, 0)), c.mount(), c.mount()
		writer.SetAsync(rng.IntN(2) == 0)
		version := func(n int) []byte {
			if text := fmt.Sprintf("version %d.", n); seed%2 == 0 {
				return large(text)
			} else {
				return []byte(text)
			}
		}
		c.must(errors.Join(writer.mkdir("d"), writer.writeFile("d/f", version(0)), writer.sync()))
		const versions = 60
		ended := make(chan error, 1)
		go func() {
			var err error
			for n := 1; n < versions && err == nil; n++ {
				if err = writer.writeFile("d/tmp", version(n)); err == nil {
					err = writer.rename("d/tmp", "d/f")
				}
				time.Sleep(3 * time.Millisecond)
			}
			ended <- err
		}()
		check := func() {
			got, err := reader.readFile("d/f")
			for n := range versions {
				if string(got) == string(version(n)) {
					return
				}
			}
			c.Errorf("the file holds %d bytes %.20q (%v)", len(got), got, err)
		}
		time.Sleep(upTo(rng, 150*time.Millisecond))
		writer.setCut(true)
		if rng.IntN(2) == 0 {
			writer.kill()
		}
		check()
		writer.setCut(false)
		c.Logf("the writer ends with: %v", <-ended)
		check()
	})
}

func TestAFileStaysIfItsRewriteIsLost(t *testing.T) {
	duringOutage(t, func(o outage) {
		o.delegate("d")
		log := o.mustOpen(o.away, "contested")
		o.must(errors.Join(log.fsync(), o.away.remove("d/b")))
		o.away.setCut(true)
		o.must(o.away.remove("d/a"))
		rewritten := o.mustOpen(o.away, "d/a")
		o.must(errors.Join(log.write(large("mine"), 0), rewritten.write([]byte("new"), 0)))
		o.evict()
		o.away.setCut(false)
		time.Sleep(2 * time.Second)
		o.peer.expect("d/a", []byte("old"))
	})
}

func TestAFileStaysIfARefusedRequestPrecedesItsRewrite(t *testing.T) {
	create := func(name string) func(outage) error {
		return func(o outage) error { return o.away.writeFile(name, []byte("mine")) }
	}
	takeName := func(o outage) error { return o.peer.writeFile("d/x", []byte("theirs")) }
	changeC := func(o outage) error { return o.peer.writeFile("d/c", []byte("theirs")) }
	for name, c := range map[string]struct {
		mine, theirs func(outage) error
		want         string
	}{
		"no conflict":     {create("d/x"), changeC, "new"},
		"taken name":      {create("d/x"), takeName, "old"},
		"taken new name":  {func(o outage) error { return o.away.rename("d/c", "d/x") }, takeName, "old"},
		"changed file":    {func(o outage) error { return o.away.rename("d/c", "d/x") }, changeC, "old"},
		"removed parent":  {create("d/sub/x"), func(o outage) error { return o.peer.rmdir("d/sub") }, "old"},
		"changed sibling": {create("d/sub/x"), func(o outage) error { return o.peer.writeFile("d/sub/y", nil) }, "new"},
	} {
		t.Run(name, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				o.delegate("d")
				o.must(errors.Join(o.away.mkdir("d/sub"), o.away.sync(), o.away.remove("d/b")))
				o.away.setCut(true)
				o.must(errors.Join(o.away.remove("d/a"), c.mine(o), o.away.writeFile("d/a", []byte("new"))))
				o.must(errors.Join(c.theirs(o), o.peer.sync()))
				o.away.setCut(false)
				time.Sleep(2 * time.Second)
				o.peer.expect("d/a", []byte(c.want))
			})
		})
	}
}

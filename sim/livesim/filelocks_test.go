package livesim

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// earnDelegation locks and unlocks byte 0 until that needs no rank.
func (c *cluster) earnDelegation(f *file) {
	c.Helper()
	before := f.u.Metrics().LocalLocks
	for range 10 {
		c.must(errors.Join(f.lockByte(wire.LockWrite, 0), f.lockByte(wire.LockUnlock, 0)))
	}
	if f.u.Metrics().LocalLocks == before {
		c.Fatal("every lock went to the rank")
	}
}

func (f *file) ticket(owner uint64) (ticket uint64) {
	f.u.LockTickets(f.Ino(), func(l *wire.FileLock) {
		if l.Owner == owner {
			ticket = max(ticket, l.Ticket)
		}
	})
	return ticket
}

// sharedLockFile opens d/f on both clients of a cluster with two ranks.
func (o outage) sharedLockFile() (ours, theirs *file) {
	o.command("fs", "set", "ranks", "2")
	o.holderOf(1)
	o.must(o.away.mkdir("d"))
	return o.mustOpen(o.away, "d/f"), o.mustOpen(o.peer, "d/f")
}

func TestOthersSeeExactlyTheLocalLocks(t *testing.T) {
	for name, meanwhile := range map[string]func(outage){
		"nothing":   func(outage) {},
		"expiry":    func(outage) { time.Sleep(3 * time.Second) },
		"failover":  outage.failOver,
		"migration": func(o outage) { o.migrate("d", "1") },
		"short outage": func(o outage) {
			o.away.setCut(true)
			time.AfterFunc(time.Second, func() { o.away.setCut(false) })
		},
		"eviction": func(o outage) {
			o.cutOff()
			o.evict()
			o.comeBack()
		},
	} {
		t.Run(name, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				ours, theirs := o.sharedLockFile()
				o.earnDelegation(ours)
				o.must(errors.Join(ours.lockByte(wire.LockWrite, 1), ours.flock(wire.LockRead, false)))
				meanwhile(o)
				o.must(ours.lockByte(wire.LockWrite, 2))
				if name == "short outage" {
					if err := theirs.lockByte(wire.LockWrite, 0); !errors.Is(err, syscall.EAGAIN) {
						o.Errorf("a request beside the silent holder: %v", err)
					}
					time.Sleep(5 * time.Second)
				}
				o.must(theirs.lockByte(wire.LockWrite, 0))
				for i, err := range []error{theirs.lockByte(wire.LockRead, 1), theirs.lockByte(wire.LockRead, 2),
					theirs.flock(wire.LockWrite, false), ours.lockByte(wire.LockRead, 0)} {
					if !errors.Is(err, syscall.EAGAIN) {
						o.Errorf("conflicting request %d: %v", i, err)
					}
				}
			})
		})
	}
}

func TestAReadersDelegationCoversOnlySharedLocks(t *testing.T) {
	duringOutage(t, func(o outage) {
		ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
		for range 10 {
			o.must(errors.Join(ours.flock(wire.LockRead, false), ours.flock(wire.LockUnlock, false)))
		}
		if o.away.Metrics().LocalLocks == 0 {
			o.Fatal("every lock went to the rank")
		}
		o.away.setCut(true)
		o.must(theirs.flock(wire.LockRead, false))
		o.must(ours.flock(wire.LockRead, false))
		o.away.setCut(false)
		if err := ours.flock(wire.LockWrite, false); !errors.Is(err, syscall.EAGAIN) {
			o.Errorf("an exclusive lock beside the peer's shared one: %v", err)
		}
	})
}

func TestTicketsRiseWhenAnUnlockedFileMoves(t *testing.T) {
	duringOutage(t, func(o outage) {
		f, _ := o.sharedLockFile()
		var last uint64
		for _, rank := range []string{"1", "0", "1"} {
			o.migrate("d", rank)
			o.must(f.flock(wire.LockWrite, false))
			if f.ticket(1) <= last {
				o.Errorf("on rank %s, ticket %d follows %d", rank, f.ticket(1), last)
			}
			last = f.ticket(1)
			o.must(f.flock(wire.LockUnlock, false))
		}
	})
}

func TestUnlockOfACloseSparesTheNextLockOverAFailover(t *testing.T) {
	duringOutage(t, func(o outage) {
		ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
		o.must(ours.flock(wire.LockWrite, false))
		name := o.activeMDS()
		o.kill(name)
		o.away.UnlockOwner(ours.File, 1, true)
		granted := make(chan error)
		go func() { granted <- ours.flock(wire.LockWrite, true) }()
		time.Sleep(time.Millisecond)
		o.start(name)
		o.must(<-granted)
		time.Sleep(time.Second)
		if err := theirs.flock(wire.LockWrite, false); !errors.Is(err, syscall.EAGAIN) {
			o.Errorf("the peer asks for the held lock: %v", err)
		}
	})
}

// A new holder answers no reconnect until its predecessor's lease has ended.
func TestLockedFileMovesToARankThatHasJustFailedOver(t *testing.T) {
	duringOutage(t, func(o outage) {
		ours, theirs := o.sharedLockFile()
		o.must(errors.Join(o.away.mkdir("far"), ours.flock(wire.LockWrite, false)))
		o.migrate("far", "1")
		o.must(errors.Join(o.away.writeFile("far/f", nil), o.away.sync()))
		name := o.holderOf(1)
		o.kill(name)
		o.start(name)
		time.Sleep(500 * time.Millisecond)
		o.migrate("d", "1")
		if err := theirs.flock(wire.LockWrite, false); !errors.Is(err, syscall.EAGAIN) {
			o.Errorf("the peer asks for the held lock: %v", err)
		}
	})
}

// mutexCheck watches the holders of one exclusive lock.
type mutexCheck struct {
	holders atomic.Int32
	ticket  atomic.Uint64
}

// hold takes the lock for a moment, in one of several ways.
func (m *mutexCheck) hold(f *file, owner uint64, rng *rand.Rand) error {
	l := wire.FileLock{Type: wire.LockWrite, Owner: owner, PID: uint32(owner), Wait: rng.IntN(2) == 0}
	set := func(k *client.Caller) error { return f.u.Setlk(k, f.File, l) }
	if err := call(set); errors.Is(err, syscall.EAGAIN) && !l.Wait {
		return nil
	} else if err != nil {
		return err
	}
	if m.holders.Add(1) > 1 {
		return errors.New("two owners hold the lock")
	}
	if rng.IntN(8) == 0 {
		ticket := f.ticket(owner)
		if before := m.ticket.Swap(ticket); ticket <= before {
			return fmt.Errorf("ticket %d follows %d", ticket, before)
		}
	}
	time.Sleep(upTo(rng, 30*time.Millisecond))
	m.holders.Add(-1)
	if rng.IntN(3) == 0 {
		f.u.UnlockOwner(f.File, owner, false)
		return nil
	}
	l.Type, l.Wait = wire.LockUnlock, false
	return call(set)
}

// One owner locks all the time. Another on its host and one on the peer do so now and then.
func TestDelegatedLocksExcludeThroughFaults(t *testing.T) {
	forSeeds(t, 4, func(c *cluster, seed uint64) {
		o := newOutage(c)
		ours, theirs := o.sharedLockFile()
		var check mutexCheck
		var stop atomic.Bool
		var owners sync.WaitGroup
		run := func(f *file, owner uint64, pause time.Duration) {
			for rng := rand.New(rand.NewPCG(seed, owner)); !stop.Load(); time.Sleep(upTo(rng, pause)) {
				if err := check.hold(f, owner, rng); err != nil {
					o.Error(err)
					stop.Store(true)
				}
			}
		}
		owners.Go(func() { run(ours, 1, 10*time.Millisecond) })
		owners.Go(func() { run(ours, 2, time.Second) })
		owners.Go(func() { run(theirs, 3, 8*time.Second) })
		rng := rand.New(rand.NewPCG(seed, 0))
		for range 8 {
			time.Sleep(upTo(rng, 4*time.Second))
			switch rank := rng.IntN(2); rng.IntN(3) {
			case 0:
				o.restartTogether(o.holderOf(wire.Rank(rank)))
			case 1:
				o.migrate("d", fmt.Sprint(rank))
			case 2:
				o.net.setDelay(o.away.host, o.holderOf(wire.Rank(rank)), upTo(rng, 20*time.Millisecond))
			}
		}
		stop.Store(true)
		owners.Wait()
		time.Sleep(5 * time.Second)
		o.must(errors.Join(theirs.lockByte(wire.LockWrite, 0), theirs.lockByte(wire.LockUnlock, 0)))
		o.Logf("%d calls needed no rank", o.away.Metrics().LocalLocks)
		time.Sleep(3 * time.Second)
		o.earnDelegation(ours)
	})
}

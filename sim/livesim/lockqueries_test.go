package livesim

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// isLocked asks whether another owner has a lock on the first byte.
func (f *file) isLocked() (locked bool, err error) {
	err = f.u.call(func(k *client.Caller) error {
		l, err := f.u.Getlk(k, f.File, wire.FileLock{Type: wire.LockWrite, Owner: 3})
		locked = l.Type != wire.LockUnlock
		return err
	})
	return locked, err
}

func (c *cluster) expectLocked(f *file, want bool) {
	c.Helper()
	if locked, err := f.isLocked(); err != nil || locked != want {
		c.Errorf("%s: a query finds a lock: %v, %v", f.u.host, locked, err)
	}
}

// earnQueries asks until that needs no rank, and so takes no time.
func (c *cluster) earnQueries(f *file) {
	c.Helper()
	for range 10 {
		c.expectLocked(f, false)
	}
	began := time.Now()
	c.expectLocked(f, false)
	if time.Since(began) > 0 {
		c.Fatal("every query went to the rank")
	}
}

func TestLocalQueriesSeeEveryLock(t *testing.T) {
	for name, meanwhile := range map[string]func(outage){
		"nothing":   func(outage) {},
		"expiry":    func(outage) { time.Sleep(3 * time.Second) },
		"failover":  outage.failOver,
		"migration": func(o outage) { o.migrate("d", "1") },
	} {
		t.Run(name, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				ours, theirs := o.sharedLockFile()
				for _, locker := range []*file{ours, theirs} {
					time.Sleep(3 * time.Second)
					o.earnQueries(ours)
					meanwhile(o)
					o.expectLocked(theirs, false)
					o.must(locker.lockByte(wire.LockWrite, 0))
					o.expectLocked(ours, true)
					o.expectLocked(theirs, true)
					o.must(locker.lockByte(wire.LockUnlock, 0))
				}
			})
		})
	}
}

// The silent client holds no lock, so the other must neither be refused nor wait for an eviction.
func TestASilentQuerierDelaysALockOnlyForItsTerm(t *testing.T) {
	duringOutage(t, func(o outage) {
		ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
		o.earnQueries(ours)
		instance, began := o.away.Instance(), time.Now()
		o.away.setCut(true)
		o.must(theirs.lockByte(wire.LockWrite, 0))
		if waited := time.Since(began); waited > 2100*time.Millisecond {
			o.Errorf("the lock took %v", waited)
		}
		time.AfterFunc(time.Second, func() { o.away.setCut(false) })
		o.expectLocked(ours, true)
		if o.away.Instance() != instance {
			o.Error("the client was evicted")
		}
	})
}

func TestNoQueryDelegationOutlivesAFence(t *testing.T) {
	acrossEveryFence(t, duringOutage, func(o outage) right {
		ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
		o.earnQueries(ours)
		return right{
			conflict: func() error { return theirs.lockByte(wire.LockWrite, 0) },
			use: func() error {
				if locked, err := ours.isLocked(); !locked {
					return errors.Join(err, fmt.Errorf("%s misses the other host's lock", ours.u.host))
				}
				return nil
			},
		}
	})
}

package livesim

import (
	"errors"
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// forgotten is V + K with drift, and a little more.
const forgotten = 20300 * time.Millisecond

// timed returns how long a call takes, in virtual time.
func (o outage) timed(call func() error) time.Duration {
	o.Helper()
	began := time.Now()
	o.must(call())
	return time.Since(began)
}

func (f *file) expectNoLock() error {
	return f.u.call(func(k *client.Caller) error {
		l, err := f.u.Getlk(k, f.File, wire.FileLock{Type: wire.LockWrite, Owner: 2, End: client.EndOfFile})
		if err == nil && l.Type != wire.LockUnlock {
			return errors.New("F_GETLK shows a lock")
		}
		return err
	})
}

// Whatever a dead host had, and whenever another host asks, the wait ends 20 s after the silence began (K6).
func TestDeadHostCostsOneWaitFromItsSilence(t *testing.T) {
	lockByte := func(o outage, f *file) { o.must(f.lockByte(wire.LockWrite, 0)) }
	flock := func(o outage, f *file) { o.must(f.flock(wire.LockWrite, true)) }
	write := func(o outage, f *file) { o.must(f.write(large("mine"), 0)) }
	read := func(o outage, _ *file) { o.away.expect("read", large("read")) }
	waitForLock := func(_ outage, f *file) error { return f.flock(wire.LockWrite, true) }
	for name, c := range map[string]struct {
		has    func(outage, *file)
		needs  func(outage, *file) error
		blocks bool // the call may also come before the 20 s are over
	}{
		"buffered data": {write, func(_ outage, f *file) error { return f.write([]byte("theirs"), 0) }, true},
		"cached data":   {read, func(o outage, _ *file) error { return o.peer.writeFile("read", []byte("new")) }, true},
		"a cached name": {read, func(o outage, _ *file) error { return o.peer.remove("read") }, true},
		"a delegated directory": {func(o outage, _ *file) { o.delegate("dir") },
			func(o outage, _ *file) error { return o.peer.writeFile("dir/e", nil) }, true},
		"a lock":           {flock, waitForLock, true},
		"a delegated lock": {outage.earnDelegation, waitForLock, true},
		"a lock, tried":    {lockByte, func(_ outage, f *file) error { return f.lockByte(wire.LockWrite, 0) }, false},
		"a lock, tested":   {lockByte, func(_ outage, f *file) error { return f.expectNoLock() }, false},
		"a delegated lock, tried": {outage.earnDelegation,
			func(_ outage, f *file) error { return f.flock(wire.LockWrite, false) }, false},
	} {
		for _, silence := range []time.Duration{12 * time.Second, 16 * time.Second, forgotten, 2 * time.Minute} {
			if silence < forgotten && !c.blocks {
				continue
			}
			t.Run(name+" after "+silence.String(), func(t *testing.T) {
				duringOutage(t, func(o outage) {
					ours := o.mustOpen(o.away, "f")
					c.has(o, ours)
					o.away.setCut(true)
					time.Sleep(silence)
					took := o.timed(func() error { return c.needs(o, o.mustOpen(o.peer, "f")) })
					if limit := max(forgotten-silence, 0) + time.Second; took > limit {
						o.Errorf("the peer has waited for %v, want at most %v", took, limit)
					}
					o.away.kill()
				})
			})
		}
	}
}

// A successor knows from the journal that the host caches nothing (K5). The host still gets its work back.
func TestFailoverBesideADeadHostHasNoQuietPeriod(t *testing.T) {
	failover := func(o outage) error {
		name := o.activeMDS()
		o.kill(name)
		o.start(name)
		return errors.Join(o.peer.writeFile("new", []byte("new")), o.peer.sync())
	}
	var usual time.Duration
	duringOutage(t, func(o outage) {
		time.Sleep(45 * time.Second)
		usual = o.timed(func() error { return failover(o) })
	})
	duringOutage(t, func(o outage) {
		f := o.mustOpen(o.away, "f")
		o.must(errors.Join(f.flock(wire.LockWrite, true), f.fsync()))
		o.away.setCut(true)
		o.must(f.write(large("mine"), 0))
		time.Sleep(45 * time.Second)
		if took := o.timed(func() error { return failover(o) }); took > usual+time.Second {
			o.Errorf("the failover takes %v, and %v without a dead host", took, usual)
		}
		o.away.setCut(false)
		o.must(errors.Join(f.fsync(), f.close()))
		o.expectLosses(nil)
		o.peer.expect("f", large("mine"))
	})
}

// After the failure of a switch, hosts return seconds apart. The first must not take the others for dead.
func TestFirstHostToReturnEvictsNobody(t *testing.T) {
	duringOutage(t, func(o outage) {
		f, instance := o.mustOpen(o.away, "f"), o.away.Instance()
		o.must(errors.Join(f.flock(wire.LockWrite, true), f.fsync()))
		o.away.setCut(true)
		o.peer.setCut(true)
		o.must(f.write(large("mine"), 0))
		time.Sleep(time.Minute)
		o.peer.setCut(false)
		time.AfterFunc(6*time.Second, func() { o.away.setCut(false) })
		theirs, err := o.peer.open("f", os.O_RDONLY)
		o.must(err)
		o.peer.expect("f", large("mine"))
		if theirs.flock(wire.LockWrite, false) == nil || o.away.Instance() != instance {
			o.Error("the second host was evicted")
		}
		o.must(errors.Join(f.close(), theirs.close()))
	})
}

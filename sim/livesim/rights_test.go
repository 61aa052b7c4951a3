package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// A host that is cut off hears of no fence. Whatever it may do without asking must have ended before a
// call of another host that conflicts with it returns.

// fenceCauses are the ways in which a client that is cut off gets fenced, or loses its rights by silence.
var fenceCauses = map[string]struct {
	before    []func(outage)
	meanwhile func(outage)
}{
	"silence":               {},
	"a revoke":              {meanwhile: outage.evict},
	"a waiter":              {meanwhile: outage.awaitLock},
	"an operator":           {before: []func(outage){outage.blocklist}},
	"a failover":            {before: []func(outage){outage.restartRank}},
	"operator and failover": {before: []func(outage){outage.blocklist, outage.restartRank}},
	"two failovers":         {before: []func(outage){outage.failOver, outage.restartRank}},
}

func (o outage) blocklist() {
	o.command("blocklist", "add", o.away.Instance().String())
	time.Sleep(100 * time.Millisecond) // the rank journals the fence
}

func (o outage) restartRank() {
	name := o.activeMDS()
	o.kill(name)
	o.start(name)
}

func (o outage) awaitLock() {
	f, err := o.peer.open("locked", os.O_RDWR)
	if err == nil {
		err = errors.Join(f.flock(wire.LockWrite, true), f.close())
	}
	if err != nil {
		o.Error(err)
	}
}

// A right is something that the client o.away has earned.
type right struct {
	conflict func() error // a call of the peer
	use      func() error // one of the client, which fails if the right has outlived that
}

// acrossEveryFence has the client use its right as soon as the peer's call has returned, while it is
// still cut off.
func acrossEveryFence(t *testing.T, run func(*testing.T, func(outage)), earn func(outage) right) {
	for name, cause := range fenceCauses {
		t.Run(name, func(t *testing.T) {
			run(t, func(o outage) {
				o.must(o.mustOpen(o.away.as(98), "locked").flock(wire.LockWrite, false))
				r := earn(o)
				o.cutOff()
				var fencing, healing sync.WaitGroup
				defer healing.Wait()
				for _, step := range cause.before {
					step(o)
				}
				if cause.meanwhile != nil {
					fencing.Go(func() { cause.meanwhile(o) })
				}
				conflictErr := r.conflict()
				healing.Go(func() {
					fencing.Wait()
					time.Sleep(time.Second)
					o.away.setCut(false)
				})
				o.must(conflictErr)
				o.must(r.use())
			})
		})
	}
}

// cachedModes is the right to cache the modes of files.
func (o outage) cachedModes(names ...string) right {
	return right{
		conflict: func() (err error) {
			for _, name := range names {
				err = errors.Join(err, o.peer.chmod(name, 0o600))
			}
			return err
		},
		use: func() error {
			for _, name := range names {
				if mode, err := o.away.mode(name); err != nil || mode != 0o600 {
					return errors.Join(err, fmt.Errorf("%s has the mode %o", name, mode))
				}
			}
			return nil
		},
	}
}

func TestNoLoanOutlivesAFence(t *testing.T) {
	acrossEveryFence(t, func(t *testing.T, test func(outage)) { whileLending(t, 0, test) }, func(o outage) right {
		return o.cachedModes(o.borrow(o.away, "sw/a"))
	})
}

func TestNoDormantCapOutlivesAFence(t *testing.T) {
	withSmallCaches := func(t *testing.T, test func(outage)) {
		simulate(t, func(c *cluster) {
			cache := c.TempDir()
			c.configure = func(cfg *client.Config) {
				cfg.CacheDir = cache
				cfg.MaxIdle = 2
			}
			test(newOutage(c))
		})
	}
	acrossEveryFence(t, withSmallCaches, func(o outage) right {
		d := &dataset{}
		o.must(errors.Join(o.peer.mkdir("d0"), o.peer.mkdir("d1"), o.peer.mkdir("d2")))
		for i := range d.written {
			o.must(d.write(o.peer, i, false))
		}
		o.must(o.peer.sync())
		time.Sleep(5 * time.Second)
		for n := 0; o.away.Metrics().Woken < 20; n++ {
			if n == 1000 {
				o.Fatal("no caps become dormant")
			}
			o.must(d.read(o.away, n%len(d.written)))
			time.Sleep(50 * time.Millisecond)
		}
		return o.cachedModes(sampleName(0), sampleName(4), sampleName(8))
	})
}

func TestNoDirectoryDelegationOutlivesAFence(t *testing.T) {
	acrossEveryFence(t, duringOutage, func(o outage) right {
		o.delegate("d")
		before := o.away.Metrics().Async
		o.must(o.away.mkdir("d/first"))
		if o.away.Metrics().Async == before {
			o.Fatal("the directory is not delegated")
		}
		return right{
			conflict: func() error { return o.peer.mkdir("d/mutex") },
			use:      func() error { return expectErrno(o.away.mkdir("d/mutex"), syscall.EEXIST) },
		}
	})
}

func expectErrno(err error, want syscall.Errno) error {
	if errors.Is(err, want) {
		return nil
	}
	return errors.Join(fmt.Errorf("the call did not fail with %q", want), err)
}

func TestNoRegionOutlivesAFence(t *testing.T) {
	const piece, far = 64 << 10, 64 << 20
	acrossEveryFence(t, duringOutage, func(o outage) right {
		ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
		mine, newer := bytes.Repeat([]byte("a"), piece), bytes.Repeat([]byte("b"), piece)
		var buffered bool
		for off := uint64(0); off < 8*piece; off += piece {
			o.must(theirs.write(newer, far+off))
			before := o.away.Stats().WritesBuffered
			o.must(ours.write(mine, off))
			buffered = o.away.Stats().WritesBuffered > before
			time.Sleep(10 * time.Millisecond)
		}
		o.must(ours.write(mine, 0))
		if !buffered || o.away.Stats().Buffered == 0 {
			o.Fatal("the client has no region")
		}
		return right{
			conflict: func() error { return errors.Join(theirs.write(newer, 0), theirs.fsync()) },
			use: func() error {
				var got []byte
				err := o.away.call(func(k *client.Caller) (err error) {
					got, err = o.away.Read(k, ours.File, 0, piece)
					return err
				})
				if err == nil && !bytes.Equal(got, newer) {
					return fmt.Errorf("the client reads %.4q", got)
				}
				time.Sleep(time.Minute) // for its write-back
				if got, err := theirs.read(); err != nil || !bytes.HasPrefix(got, newer) {
					return errors.Join(err, fmt.Errorf("the peer reads %.4q", got))
				}
				return nil
			},
		}
	})
}

// An allowance may be spent while the client is cut off, as docs/internals/quotas.md says. It must not
// be spent after the client's return.
func TestNoQuotaAllowanceOutlivesAFence(t *testing.T) {
	const limit = 128
	acrossEveryFence(t, duringOutage, func(o outage) right {
		o.must(errors.Join(o.peer.mkdir("q"), o.peer.mkdir("q/ours"), o.peer.mkdir("q/theirs")))
		o.must(o.peer.setxattr("q", "ceph.quota.max_files", fmt.Sprint(limit)))
		o.must(errors.Join(o.away.mkdir("q/ours/first"), o.away.sync()))
		return right{
			conflict: func() (err error) {
				for i := 0; i <= limit && err == nil; i++ {
					err = o.peer.mkdir(fmt.Sprint("q/theirs/", i))
				}
				return expectErrno(err, syscall.EDQUOT)
			},
			use: func() error {
				time.Sleep(30 * time.Second)
				return expectErrno(o.away.mkdir("q/ours/second"), syscall.EDQUOT)
			},
		}
	})
}

func TestNoSnapshotLeaseOutlivesAFence(t *testing.T) {
	acrossEveryFence(t, duringOutage, func(o outage) right {
		o.must(errors.Join(o.peer.mkdir("d"), o.peer.mkdir("d/.snap/s")))
		find := func() error { return o.away.on("d/.snap/s", func(*client.Caller, wire.Ino) error { return nil }) }
		for range 170 { // the lease grows while it is used
			o.must(find())
			time.Sleep(10 * time.Millisecond)
		}
		return right{
			conflict: func() error { return o.peer.inDir("rmdir", "d/.snap/s", o.peer.Rmdir) },
			use:      func() error { return expectErrno(find(), syscall.ENOENT) },
		}
	})
}

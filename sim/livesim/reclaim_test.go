package livesim

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// editor makes random changes in two directories, and keeps what they should then hold.
type editor struct {
	*user
	rng   *rand.Rand
	files map[string][]byte // nil: removed
	steps int
}

func (e *editor) name() string { return fmt.Sprintf("d%d/%d", e.rng.IntN(2), e.rng.IntN(6)) }

func (e *editor) step() error {
	e.steps++
	name, other := e.name(), e.name()
	switch old, dice := e.files[name], e.rng.IntN(10); {
	case old == nil || dice < 3:
		return e.write(name, dice == 0)
	case dice < 5:
		e.files[name] = nil
		return e.remove(name)
	case dice < 8 && other != name:
		e.files[other], e.files[name] = old, nil
		return e.rename(name, other)
	}
	got, err := e.readFile(name)
	if err == nil && !bytes.Equal(got, e.files[name]) {
		return fmt.Errorf("%s reads its own %s as %.20q, want %.20q", e.host, name, got, e.files[name])
	}
	return err
}

func (e *editor) write(name string, fsync bool) error {
	data, old := fmt.Appendf(nil, "step %d.", e.steps), e.files[name]
	if e.rng.IntN(2) == 0 {
		data = large(string(data))
	}
	off := e.rng.IntN(len(old) + 1)
	e.files[name] = slices.Concat(old[:off], data, old[min(len(old), off+len(data)):])
	f, err := e.open(name, os.O_WRONLY|os.O_CREATE)
	if err != nil {
		return err
	}
	if err = f.write(data, uint64(off)); err == nil && fsync {
		err = f.fsync()
	}
	return errors.Join(err, f.close())
}

// differences lists the files that u does not read as the editor left them.
func (e *editor) differences(u *user) (list []string) {
	for name, want := range e.files {
		got, err := u.readFile(name)
		if want == nil && !errors.Is(err, syscall.ENOENT) || want != nil && (err != nil || !bytes.Equal(got, want)) {
			list = append(list, fmt.Sprintf("%s: %d bytes %.20q (%v), want %d bytes %.20q", name, len(got), got, err, len(want), want))
		}
	}
	return list
}

// evictEditor cuts off an editor at work until it is evicted, and calls returned when its network is
// back. In every other seed its directories are on two ranks. It returns the editor's first error.
func evictEditor(o outage, seed uint64, returned func(*rand.Rand)) (*editor, error) {
	rng := rand.New(rand.NewPCG(seed, 0))
	e := &editor{user: o.away, rng: rand.New(rand.NewPCG(seed, 1)), files: map[string][]byte{}}
	e.SetAsync(rng.IntN(4) > 0)
	o.must(errors.Join(e.mkdir("d0"), e.mkdir("d1")))
	if seed%2 == 0 {
		o.command("fs", "set", "ranks", "2")
		o.must(e.inDir("pin", "d1/.", func(k *client.Caller, dir wire.Ino, _ string) error {
			return e.Setxattr(k, dir, "ceph.dir.pin", []byte("1"), 0)
		}))
		time.Sleep(3 * time.Second)
	}
	locked := o.mustOpen(o.away, "d1/lock")
	o.must(locked.flock(wire.LockWrite, false))
	var stop atomic.Bool
	ended := make(chan error, 1)
	go func() {
		var err error
		for ; err == nil && !stop.Load(); time.Sleep(upTo(e.rng, 4*time.Millisecond)) {
			err = e.step()
		}
		ended <- errors.Join(err, locked.close())
	}()
	contested := o.mustOpen(o.away, "contested")
	o.must(contested.fsync())
	time.Sleep(upTo(rng, 300*time.Millisecond))
	if rng.IntN(2) == 0 { // replies are lost before requests are
		for _, name := range daemons {
			o.net.setDelay(name, e.host, 5*time.Millisecond)
		}
		time.Sleep(upTo(rng, 10*time.Millisecond))
	}
	e.setCut(true)
	o.net.reset(e.host)
	if seed%3 == 0 { // the changes that had only an early reply are lost too
		o.failOver()
	}
	o.evict()
	instance := e.Instance()
	e.setCut(false)
	for e.Instance() == instance {
		time.Sleep(time.Millisecond)
	}
	returned(rng)
	time.Sleep(500 * time.Millisecond)
	stop.Store(true)
	return e, errors.Join(<-ended, e.sync())
}

func TestEvictionAtAnyMomentGoesUnnoticed(t *testing.T) {
	forSeeds(t, 16, func(c *cluster, seed uint64) {
		o := newOutage(c)
		e, err := evictEditor(o, seed, func(*rand.Rand) {})
		o.must(err)
		o.expectLosses(nil)
		if list := e.differences(o.peer); len(list) > 0 {
			o.Errorf("the peer reads %q", list)
		}
	})
}

// The rank fails during the reclaim. In half of the seeds the client misses that, and is evicted again.
func TestFailoverDuringAReclaimLosesNothing(t *testing.T) {
	forSeeds(t, 12, func(c *cluster, seed uint64) {
		o := newOutage(c)
		e, err := evictEditor(o, seed, func(rng *rand.Rand) {
			time.Sleep(upTo(rng, 15*time.Millisecond))
			o.away.setCut(seed%4 < 2)
			o.failOver()
			o.away.setCut(false)
		})
		o.must(err)
		o.expectLosses(nil)
		if list := e.differences(o.peer); len(list) > 0 {
			o.Errorf("the peer reads %q", list)
		}
	})
}

func TestOperatorsFenceDuringAReclaimLosesNothingSilently(t *testing.T) {
	forSeeds(t, 6, func(c *cluster, seed uint64) {
		o := newOutage(c)
		e, err := evictEditor(o, seed, func(rng *rand.Rand) {
			time.Sleep(upTo(rng, 15*time.Millisecond))
			o.command("blocklist", "add", o.away.Instance().String())
		})
		if errors.Is(err, client.ErrInterrupted) {
			o.Fatalf("a call hangs: %v", err)
		}
		atPeer, atEditor := e.differences(o.peer), e.differences(e.user)
		if len(atPeer) != len(atEditor) || len(atPeer) > 0 && len(e.Losses().Losses) == 0 && !errors.Is(err, client.ErrLost) {
			o.Errorf("the peer reads %q, the editor %q; it has lost %v and ended with %v", atPeer, atEditor, e.Losses(), err)
		}
	})
}

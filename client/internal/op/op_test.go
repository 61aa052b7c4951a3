package op

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) {
	lock.Check()
	m.Run()
}

func newEnv() *Env { return NewEnv(zerolog.Nop(), nil) }

// wait begins an operation that waits for ch, and returns where its result goes.
func wait(env *Env, k *Caller, why Reason, ch <-chan struct{}) chan error {
	result := make(chan error, 1)
	go func() {
		o := env.Begin(k)
		defer o.End()
		result <- o.Wait(why, ch)
	}()
	synctest.Wait()
	return result
}

func TestWhatEndsAWait(t *testing.T) {
	for i, want := range []error{nil, ErrInterrupted, ErrClosed, ErrDenied} {
		synctest.Test(t, func(t *testing.T) {
			env, ready, cancel := newEnv(), make(chan struct{}), make(chan struct{})
			result := wait(env, &Caller{Cancel: cancel}, Reason{}, ready)
			close([]chan struct{}{ready, cancel, env.Closed, env.Denied}[i])
			if err := <-result; err != want {
				t.Errorf("got %v, want %v", err, want)
			}
		})
	}
}

// The kernel reports only the first signal.
func TestHarmlessSignalIsFollowedByPollingForAFatalOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancel, polls := make(chan struct{}), 0
		close(cancel)
		k := &Caller{Cancel: cancel, Killed: func(uint32) bool { polls++; return polls == 5 }}
		if err := <-wait(newEnv(), k, Reason{}, nil); err != ErrInterrupted || polls != 5 {
			t.Errorf("%v after %d polls", err, polls)
		}
	})
}

func TestWaiterHoldsNoLockAndHasSentItsMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		env, ready := newEnv(), make(chan struct{})
		var hooks []string
		env.BeforeWait = func(why Reason) { hooks = append(hooks, why.Kind.String()) }
		env.AfterUnlock = func() { hooks = append(hooks, "send") }
		result := wait(env, &Caller{PID: 42}, ForCaps.On(7), ready)
		if !slices.Equal(hooks, []string{"caps", "send"}) {
			t.Errorf("hooks %q", hooks)
		}
		env.Exclusively(func(*Op) {
			if all := env.Waits.All(); len(all) != 1 || all[0].PID != 42 || all[0].Why.Ino != 7 {
				t.Errorf("waiters %+v", all)
			}
		})
		close(ready)
		if err := <-result; err != nil || len(env.Waits.All()) != 0 {
			t.Errorf("error %v, waiters %+v", err, env.Waits.All())
		}
	})
}

type sentCall wire.Request

func (c *sentCall) Sent() (wire.Rank, *wire.Request) { return 0, (*wire.Request)(c) }

func TestSlowWaitsAreRecordedUnlessAnApplicationIsWaitedFor(t *testing.T) {
	forLock := Reason{Kind: ForReply, Call: &sentCall{Op: wire.OpSetlk, Lock: wire.FileLock{Wait: true}}}
	forReply := Reason{Kind: ForReply, Call: &sentCall{Op: wire.OpLookup}}
	for _, c := range []struct {
		why  Reason
		took time.Duration
		slow uint64
	}{{forReply, time.Second - 1, 0}, {forReply, time.Second, 1}, {forLock, time.Hour, 0}} {
		synctest.Test(t, func(t *testing.T) {
			env, ready := newEnv(), make(chan struct{})
			env.Waits.Limit.Store(int64(time.Second))
			time.AfterFunc(c.took, func() { close(ready) })
			if err := <-wait(env, nil, c.why, ready); err != nil || env.Waits.Slow.Total() != c.slow {
				t.Errorf("%s for %v: %d slow waits, error %v", c.why.Owner(), c.took, env.Waits.Slow.Total(), err)
			}
		})
	}
}

func TestEventWakesOnlyEarlierWaiters(t *testing.T) {
	var e Event
	first, second := e.Next(), e.Next()
	e.Wake()
	if !Fired(first) || !Fired(second) || e.Awaited() || Fired(e.Next()) {
		t.Error("Wake must end the two waits before it, and no later one")
	}
}

func TestSquashedRootHasNoPrivileges(t *testing.T) {
	k := &Caller{Thread: true}
	k.Squash()
	o := newEnv().Begin(k)
	defer o.End()
	if c := o.Creds(); c.UID != wire.Nobody || c.GID != wire.Nobody || c.Caps != 0 || !c.Exact || !o.Restricted() {
		t.Errorf("credentials %+v, restricted: %v", c, o.Restricted())
	}
}

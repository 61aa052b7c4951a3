// Package op has what all components of a client share: the environment, and the operation that
// carries a caller and its locks through them.
//
// A function that takes an Op may release the locks, by a wait or by locking a further inode. One
// that takes none never does. Either expects the inodes among its arguments to be locked.
package op

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/internal/base/agreedtime"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/wrong"
)

// Errors that end a call, besides the errno of a rank.
var (
	ErrInterrupted = errors.New("client: abandoned by its caller")
	ErrLost        = loss.ErrLost
	ErrClosed      = errors.New("client: closed")
)

// ErrDenied is what every call returns after the cluster has revoked the client's key.
const ErrDenied = syscall.EACCES

// Env is the environment of one client. Only an exclusive operation changes it.
type Env struct {
	Log   zerolog.Logger
	Now   func() int64 // ns of a clock that runs on while the machine sleeps
	Wrong wrong.Set    // seeded bugs

	State   *mountstate.State // what a successor process needs; nil: nothing is kept
	Leaving bool              // a handover is near

	Closed, Denied chan struct{}
	Waits          Waits

	BeforeWait  func(Reason) // runs with the locks
	AfterUnlock func()       // sends what was queued under them

	Holders holders.Registry
	Losses  loss.Ledger
	Reached author.Reached

	mount lock.Mount

	clusterTime agreedtime.Reference

	order       atomic.Uint64
	lastRequest atomic.Uint64
	lostStores  atomic.Uint64
	reclaims    uint64      // that have ended
	lossy       lossyReturn // the last of them that has lost something
	sweptAt     int64       // by SweepLosses

	// SlowExpiries counts the expiries of names that may be waiting for a call in their directory.
	SlowExpiries atomic.Int32
}

// NewEnv returns an environment whose hooks do nothing.
func NewEnv(log zerolog.Logger, now func() int64) *Env {
	e := &Env{Log: log, Now: now, Closed: make(chan struct{}), Denied: make(chan struct{}),
		BeforeWait: func(Reason) {}, AfterUnlock: func() {}}
	e.Holders.LogTo(log)
	e.Losses = loss.Ledger{Log: log, Wall: e.Wall}
	return e
}

// CheckAtUnlock makes each exclusive operation call check before it unlocks.
func (e *Env) CheckAtUnlock(check func()) { e.mount.CheckAtUnlock(check) }

// Op is one call of the client, or one piece of its background work. It belongs to one goroutine.
type Op struct {
	Caller
	lock.Stack
	Background bool // no caller waits for it, so Waits keeps no durations
	env        *Env
	waiting    waiter
	intent     Intent
	attributed bool // intent has its author
}

var spare = sync.Pool{New: func() any { return new(Op) }}

// Begin starts an operation that holds the mount's lock shared. k may be nil.
func (e *Env) Begin(k *Caller) *Op { return e.begin(k, false) }

// BeginExclusive starts an operation that runs alone.
func (e *Env) BeginExclusive(k *Caller) *Op { return e.begin(k, true) }

func (e *Env) begin(k *Caller, exclusive bool) *Op {
	o := spare.Get().(*Op)
	o.env = e
	if k != nil {
		o.Caller = *k
	}
	o.Acquire(&e.mount, exclusive)
	o.intent = Intent{reclaims: e.reclaims}
	return o
}

// End releases the locks and sends what was queued. o must not be used afterwards.
func (o *Op) End() {
	env := o.env
	o.Suspend()
	o.Caller, o.env, o.Background = Caller{}, nil, false
	o.intent, o.attributed = Intent{}, false
	spare.Put(o)
	env.AfterUnlock()
}

// Exclusively runs f as an operation that runs alone.
func (e *Env) Exclusively(f func(*Op)) {
	o := e.BeginExclusive(nil)
	defer o.End()
	f(o)
}

// Unlocked runs f without the locks.
func (o *Op) Unlocked(f func()) {
	o.Suspend()
	defer o.Resume()
	o.env.AfterUnlock()
	f()
}

// Await is a wait of background work. It reports false if the client was closed instead.
func (o *Op) Await(ch <-chan struct{}) (ok bool) {
	o.Unlocked(func() {
		select {
		case <-ch:
			ok = true
		case <-o.env.Closed:
		}
	})
	return ok
}

// Wait waits for ch, unless the caller is killed or the client ends.
func (o *Op) Wait(why Reason, ch <-chan struct{}) (err error) {
	o.env.BeforeWait(why)
	o.Blocked(why, func() { err = o.Sleep(ch) })
	return err
}

// Blocked is Unlocked for an f that blocks. The operation is listed as waiting meanwhile.
func (o *Op) Blocked(why Reason, f func()) {
	o.env.Waits.add(o, why)
	o.Unlocked(f)
	o.env.Waits.remove(o)
}

// Sleep is Wait within Blocked.
func (o *Op) Sleep(ch <-chan struct{}) error {
	cancel, pause := o.Cancel, 10*time.Millisecond
	var again <-chan time.Time
	for {
		select {
		case <-ch:
			return nil
		case <-o.env.Denied:
			return ErrDenied
		case <-o.env.Closed:
			return ErrClosed
		case <-cancel:
		case <-again:
		}
		if o.Killed == nil || o.Killed(o.PID) {
			return ErrInterrupted
		}
		// The kernel reports only the first signal, so a later SIGKILL has to be polled for.
		cancel, again, pause = nil, time.After(pause), min(2*pause, 300*time.Millisecond)
	}
}

// Event can be waited for repeatedly. The lock of its owner guards it.
type Event struct{ ch chan struct{} }

// Next returns a channel that the next Wake closes.
func (e *Event) Next() <-chan struct{} {
	if e.ch == nil {
		e.ch = make(chan struct{})
	}
	return e.ch
}

// Awaited reports whether Next was called since the last Wake.
func (e *Event) Awaited() bool { return e.ch != nil }

// Wake ends all waits.
func (e *Event) Wake() {
	if e.ch != nil {
		close(e.ch)
		e.ch = nil
	}
}

// Fired reports whether ch is closed.
func Fired(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

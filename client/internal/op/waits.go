package op

import (
	"cmp"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/wire"
)

// Kind is what an operation waits for.
type Kind uint8

// Kinds of waits.
const (
	ForLocal   Kind = iota // another operation of this mount
	ForReply               // the rank's reply
	ForCaps                // caps that the rank must grant
	ForRange               // a write range that the rank must extend
	ForJournal             // the rank's journal
	ForObjects             // the OSDs
	ForTurn                // a write of this mount that comes first
	ForKernel              // an invalidation that the kernel has not finished
	ForRate                // a rate limit
	kinds
)

func (k Kind) String() string {
	return [kinds]string{"local", "request", "caps", "range", "safe", "osd", "turn", "kernel", "rate"}[k]
}

// Reason describes a wait, so that `capstan why` can name who is responsible for it.
type Reason struct {
	Kind Kind
	Rank wire.Rank
	Ino  wire.Ino
	Bits caps.Bits
	Call interface { // of ForReply
		Sent() (wire.Rank, *wire.Request)
	}
	Limit fmt.Stringer // of ForRate
}

// On returns the reason for a wait of this kind that concerns an inode.
func (k Kind) On(ino wire.Ino) Reason { return Reason{Kind: k, Ino: ino} }

// Owner says in words who is waited for.
func (r Reason) Owner() string {
	switch r.Kind {
	case ForReply:
		rank, req := r.Call.Sent()
		return fmt.Sprintf("mds rank %d: %v tid %d ino %v %q", rank, req.Op, req.Tid&^wire.ReadTid, req.Ino, req.Name)
	case ForCaps:
		return fmt.Sprintf("mds rank %d, to grant %v of ino %v", r.Rank, r.Bits, r.Ino)
	case ForRange:
		return fmt.Sprintf("mds rank %d, to let ino %v be written further", r.Rank, r.Ino)
	case ForJournal:
		return fmt.Sprintf("mds rank %d, to have its journal on disk", r.Rank)
	case ForObjects:
		return fmt.Sprintf("the OSDs: objects of ino %v", r.Ino)
	case ForTurn:
		return fmt.Sprintf("a write of this mount to ino %v that came first", r.Ino)
	case ForRate:
		return r.Limit.String()
	case ForKernel:
		return fmt.Sprintf("this host's kernel, to drop its pages of ino %v", r.Ino)
	}
	return "another operation of this mount on the same inode"
}

// forFileLock reports whether an application is waited for, which may take as long as it likes.
func (r Reason) forFileLock() bool {
	if r.Kind != ForReply {
		return false
	}
	_, req := r.Call.Sent()
	return req.Op == wire.OpSetlk && req.Lock.Wait
}

// Waiter is an operation that waits.
type Waiter struct {
	UID, PID uint32
	Job      string
	Op       string
	Ino      wire.Ino
	Why      Reason
	Since    time.Time
}

type waiter struct {
	Waiter
	chain.Links[waiter]
}

// Waits lists the operations that wait, and records how long they did.
type Waits struct {
	Slow  watch.Ring
	Limit atomic.Int64 // ns beyond which a wait is logged and kept in Slow; 0: none is

	mu   lock.Leaf
	list chain.List[waiter, *waiter]
	took [kinds]watch.Hist
}

func (w *Waits) add(o *Op, why Reason) {
	o.waiting.Waiter = Waiter{o.UID, o.PID, o.Job, cmp.Or(o.Op, "operation"), o.Ino, why, time.Now()}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.list.Add(&o.waiting)
}

func (w *Waits) remove(o *Op) {
	x := o.waiting.Waiter
	d := time.Since(x.Since)
	w.mu.Lock()
	w.list.Remove(&o.waiting)
	if !o.Background {
		w.took[x.Why.Kind].Add(int64(d))
	}
	w.mu.Unlock()
	o.waiting = waiter{}
	if limit := w.Limit.Load(); limit <= 0 || int64(d) < limit || x.Why.forFileLock() || x.Why.Kind == ForRate {
		return
	}
	s := watch.Slow{At: time.Now(), What: fmt.Sprintf("%s of ino %v", x.Op, x.Ino), For: fmt.Sprintf("pid %d", x.PID),
		Ms: float64(d.Microseconds()) / 1000, Stage: x.Why.Kind.String(), Owner: x.Why.Owner()}
	w.Slow.Add(s)
	o.env.Log.Warn().Str("op", s.What).Str("for", s.For).Float64("ms", s.Ms).Str("stage", s.Stage).
		Str("owner", s.Owner).Msg("slow operation")
}

// All returns the waiters, oldest first.
func (w *Waits) All() (all []Waiter) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for x := w.list.First(); x != nil; x = x.Next() {
		all = append(all, x.Waiter)
	}
	return all
}

// Durations returns a histogram for each kind of wait.
func (w *Waits) Durations() map[string]watch.Hist {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := map[string]watch.Hist{}
	for kind, h := range w.took {
		all[Kind(kind).String()] = h
	}
	return all
}

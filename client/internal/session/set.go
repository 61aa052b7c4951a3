// Package session keeps a client's sessions with the ranks: their links, the requests and cap flushes
// in flight, and their replay after a failover. It knows nothing of inodes, and tells a Cache when
// something happens to the caps and leases of a session.
package session

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Link is a lossless ordered session with one rank. Send queues a message, and Flush sends the queue.
type Link interface {
	Send(tid uint64, m wire.Message) error
	Flush()
	Close()
}

// NetLink is a Link that knows its peer.
type NetLink interface {
	Peer() wire.Instance
	Level() wire.Level
}

// Receiver gets what a Link brings: batches in order, then Closed once.
type Receiver interface {
	Messages(batch []wire.Message)
	Closed(err error)
}

// Ranks says where a rank is. One that should not exist is in state none. Changed is closed at the
// next change.
type Ranks interface {
	Rank(r wire.Rank) (addr string, inst wire.Instance, state clustermap.RankState)
	Changed() <-chan struct{}
}

// Network reaches the ranks.
type Network interface {
	Ranks
	Dial(ctx context.Context, addr string, self wire.Instance, r Receiver) (Link, error)
}

// Cache is what rests on the sessions. Unless a method says otherwise, it is called exclusively.
type Cache interface {
	// Message handles one that is not the session's own. Caps and lease revokes come shared.
	Message(o *op.Op, s *Session, m wire.Message)
	// Flushed says that a cap flush is durable. It comes shared.
	Flushed(o *op.Op, u *wire.CapUpdate)
	// Resending precedes another send of a flush; u.Replay says whether to a new holder of the rank.
	Resending(u *wire.CapUpdate)
	// Dialing precedes a new link, whose rank will know of no lease. It may wait.
	Dialing(o *op.Op)
	Opened(s *Session, m *wire.SessionOpened)
	// Declare adds what the client holds of s to a reconnect.
	Declare(s *Session, d *Declaration)
	Reconnected(s *Session)
	// Lapsed says that the session's validity ran out. With stale the rank has taken caps back.
	Lapsed(s *Session, stale bool)
	// Stopped says that the rank is gone for good, and hands over its unanswered calls.
	Stopped(s *Session, unanswered []*Call)
	// Evicted must call Set.Restart. inherit: what was in progress may be reclaimed.
	Evicted(o *op.Op, inherit bool)
	// Wake makes waiting operations look again; with all, also the background work of every inode.
	Wake(all bool)
}

// Resumer speaks for the sessions of a previous process until they are in use.
type Resumer interface {
	Ready() <-chan struct{} // closed when the ranks may be dialled
	Ask(s *Session)         // sends the first message of a link
	Receive(s *Session, m wire.Message)
}

// Set is the sessions of one client. Only an exclusive operation changes its exported fields.
type Set struct {
	Env      *op.Env
	Net      Network
	Cache    Cache
	Status   Status // may be nil
	Host     string
	Optional wire.ClientFeatures // announced besides Features
	Identity *wire.Identity
	Mutating func() // if set, precedes every mutating request
	Mismatch func() // ends the client, because a rank is incompatible

	Instance wire.Instance
	Life     uint64 // rises with each eviction
	Closing  bool
	Denial   error         // why the cluster will never admit this client again
	Reclaim  chan struct{} // set while the work of evicted sessions is reclaimed, and closed at the end
	Resumer  Resumer

	evicted wire.Instance // the first whose work is being reclaimed

	all         atomic.Pointer[[]*Session] // by rank
	barrier     atomic.Uint64
	kernelLimit atomic.Int64
	queued      atomic.Bool // some session has messages for its link
	running     sync.WaitGroup

	mu   lock.Leaf
	held []*Call // until the reclaim ends
}

// NewInstance returns a random name for a client with this key.
func NewInstance(id *wire.Identity) wire.Instance {
	n := rand.Uint64()
	return id.Bind(wire.Instance{Kind: wire.KindClient, Num: uint32(n >> 40), Nonce: n})
}

// All returns the sessions, by rank. The caller must not change the slice.
func (t *Set) All() []*Session {
	if all := t.all.Load(); all != nil {
		return *all
	}
	return nil
}

// With returns the session with a rank, and begins it if there is none.
func (t *Set) With(rank wire.Rank) *Session {
	for {
		old := t.all.Load()
		all := t.All()
		i, found := slices.BinarySearchFunc(all, rank, func(s *Session, r wire.Rank) int { return cmp.Compare(s.Rank, r) })
		if found {
			return all[i]
		}
		s := &Session{Rank: rank, set: t, env: t.Env, previous: t.evicted, renewals: map[uint64]int64{}}
		s.reads = map[wire.Tid]*Call{}
		if t.all.CompareAndSwap(old, new(slices.Insert(slices.Clone(all), i, s))) {
			t.running.Go(s.run)
			return s
		}
	}
}

// Barrier is the highest OSD map epoch that a rank has demanded.
func (t *Set) Barrier() wire.Epoch { return wire.Epoch(t.barrier.Load()) }

// RaiseBarrier takes an epoch from a rank's message.
func (t *Set) RaiseBarrier(e wire.Epoch) {
	for old := t.barrier.Load(); uint64(e) > old && !t.barrier.CompareAndSwap(old, uint64(e)); {
		old = t.barrier.Load()
	}
}

// KernelLimit is the longest timeout that the ranks allow the kernel, in ns.
func (t *Set) KernelLimit() int64 { return t.kernelLimit.Load() }

// Flush hands the queued messages to the links. It is called without locks.
func (t *Set) Flush() {
	if t.queued.Load() && t.queued.Swap(false) {
		for _, s := range t.All() {
			if s.queued.Load() && s.queued.Swap(false) {
				s.Flush()
			}
		}
	}
}

// BeforeWait sends the asynchronous requests that linger, since the wait may depend on them.
func (t *Set) BeforeWait(why op.Reason) {
	for _, s := range t.All() {
		if s.lingering.Load() > 0 {
			s.mu.Lock()
			s.wakeLink(true)
			s.mu.Unlock()
		}
		if why.Kind == op.ForJournal && why.Rank == s.Rank {
			s.HurryJournal()
		}
	}
}

// Wake makes all who wait for a session's state look again.
func (t *Set) Wake(all bool) {
	for _, s := range t.All() {
		s.Changed.Wake()
	}
	t.Cache.Wake(all)
}

// Restart makes the client a new instance without sessions, since a fence covers all ranks. With
// inherit the ranks are asked what the old instance had got done. Calls wait until EndReclaim.
func (t *Set) Restart(inherit bool) {
	t.evicted = cmp.Or(t.evicted, t.Instance)
	if !inherit {
		t.evicted = wire.Instance{}
	}
	for _, s := range t.All() {
		switch {
		case !inherit:
			s.previous = wire.Instance{}
		case t.Reclaim == nil || s.previous == wire.Instance{}: // else its rank still owes the answer about that one
			s.previous = t.Instance
		}
		s.on(sessiontable.OnRestart)
		s.Valid, s.renewed, s.releases = 0, 0, nil
		s.LinkGen++
		clear(s.renewals)
	}
	if t.Reclaim != nil {
		close(t.Reclaim)
	}
	t.Instance, t.Reclaim = NewInstance(t.Identity), make(chan struct{})
	t.Life++
	t.Save()
}

// TakeHeld returns the calls that a reclaim has held back.
func (t *Set) TakeHeld() (held []*Call) {
	held, t.held = t.held, nil
	return held
}

// EndReclaim lets calls start again, and returns those that were held back.
func (t *Set) EndReclaim() []*Call {
	close(t.Reclaim)
	t.Reclaim = nil
	t.evicted = wire.Instance{}
	for _, s := range t.All() {
		s.renewed -= s.Validity // the next renewal lets the rank forget the evicted session
	}
	if t.Env.State != nil {
		t.Env.State.Fenced = false
	}
	t.Wake(true)
	return t.TakeHeld()
}

// Save records the instance and its sessions for a successor process.
func (t *Set) Save() {
	if state := t.Env.State; state != nil {
		state.Fenced = t.Reclaim != nil // a successor could not tell which locks it has got back
		state.Life, state.Num, state.Nonce = t.Life, t.Instance.Num, t.Instance.Nonce
		for _, s := range t.All() {
			s.save()
		}
	}
}

// CheckFence starts anew if err says that the instance of that life is fenced. An OSD may say so
// before a rank does, and what has failed for that reason can be reclaimed.
func (t *Set) CheckFence(o *op.Op, life uint64, err error) {
	if life != t.Life || !errors.Is(err, objecter.ErrBlocklisted) {
		return
	}
	defer o.SetExclusive(o.SetExclusive(true))
	if life == t.Life {
		t.Env.Log.Error().Stringer("instance", t.Instance).Msg("this client was evicted and fenced: it starts anew")
		t.Cache.Evicted(o, true)
	}
}

// AwaitReclaim waits until no reclaim is in progress.
func (t *Set) AwaitReclaim(o *op.Op) (err error) {
	for t.Reclaim != nil && err == nil {
		err = o.Wait(op.Reason{Kind: op.ForJournal}, t.Reclaim)
	}
	return err
}

// AcrossEvictions repeats a wait for durability if an eviction has taken away what it waited for.
func (t *Set) AcrossEvictions(o *op.Op, wait func() error) error {
	for {
		if err := t.AwaitReclaim(o); err != nil {
			return err
		}
		life := t.Life
		if err := wait(); err != nil || life == t.Life {
			return err
		}
	}
}

// AwaitSafe waits until what the chosen sessions have sent so far is durable. upTo returns the last
// tid to wait for, or 0.
func (t *Set) AwaitSafe(o *op.Op, upTo func(*Session) wire.Tid) error {
	all := t.All()
	tids := make([]wire.Tid, len(all))
	for i, s := range all {
		tids[i] = upTo(s)
	}
	for i, s := range all {
		if err := s.AwaitSafe(o, tids[i]); err != nil {
			return err
		}
	}
	return nil
}

// deny drops all that the client holds, as an eviction does, and fails every wait.
func (t *Set) deny(o *op.Op, cause error) {
	if t.Denial == nil {
		t.Env.Log.Error().Err(cause).Msg("the cluster refuses this mount: unmount it and mount with a valid key")
		t.Denial = cause
		close(t.Env.Denied)
		t.Cache.Evicted(o, false)
	}
}

// Stop closes the client without telling any rank. It is called without locks.
func (t *Set) Stop() {
	var links []Link
	t.Env.Exclusively(func(*op.Op) {
		if !op.Fired(t.Env.Closed) {
			close(t.Env.Closed)
		}
		for _, s := range t.All() {
			if l := s.setLink(nil); l != nil {
				links = append(links, l)
			}
		}
	})
	for _, l := range links {
		l.Close()
	}
	t.running.Wait()
}

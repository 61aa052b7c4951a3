package request

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/recall"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// requestWork is what one attempt of a request counts as: it costs as much as that many items.
	requestWork = 16
	// SettleWork is the length of a step at which woken requests are left for the next.
	SettleWork = env.MaxStepWork / 2
	// MaxParked limits the requests of a session that wait. Each has a calling thread.
	MaxParked = 1 << 17
)

// Guard applies the rules of restricted keys. It is asked only about sessions with a policy.
type Guard interface {
	// Plan runs the plan of q between the checks of its key.
	Plan(q *Request) errno.Code
	// Outside reports whether in is known to lie outside the path of s.
	Outside(s *sessions.Session, in *cache.Inode) bool
	PermittedCaps(s *sessions.Session, in *cache.Inode, want caps.Bits) caps.Bits
}

// ReadReplicas has other ranks answer reads while this one is busy.
type ReadReplicas interface {
	// Reading precedes the reply to a lookup or a listing. found may be nil.
	Reading(s *sessions.Session, dir, found *cache.Inode)
	// BeforeExport may park q until nothing below root is published.
	BeforeExport(q *Request, root *cache.Inode) errno.Code
}

type noReplicas struct{}

func (noReplicas) Reading(*sessions.Session, *cache.Inode, *cache.Inode) {}
func (noReplicas) BeforeExport(*Request, *cache.Inode) errno.Code        { return errno.OK }

// Deps are the components that a Pipeline uses.
type Deps struct {
	*subtree.Locator
	Log      *mdlog.Log
	Updates  *update.Journal
	Engine   *locker.Engine
	Sessions *sessions.Table
	Load     *load.Tracker
	Trace    *trace.Tracer
	Caps     *issuer.Caps
	Recall   *recall.Recaller
	Guard    Guard

	// PurgeBacklog counts the unused strays whose objects are still to be deleted.
	PurgeBacklog func() int
	// SettleLocks brings all locks to rest, which may wake requests.
	SettleLocks func()
	// StartAsync runs a request that its client has completed under a delegation.
	StartAsync func(*Request)
	// Unfinished returns what is left to do of a completed request that is resent, or nil.
	Unfinished func(m *wire.Request, ino wire.Ino) Op
}

// Pipeline holds the requests of a rank.
type Pipeline struct {
	Deps
	ops      [256]Op
	self     *sessions.Session
	lastID   uint64
	ready    []Ref
	free     []*Request
	sleeping []*Request
	detached []*Request
	holds    changeHolds
	versions map[locker.Object]*locker.Lock
	throttle

	ReadReplicas ReadReplicas

	Latency  Latency
	Observer Observer // nil: none
	slow     []SlowOp // ended since the last FindSlow
}

// NewPipeline returns a pipeline without operations.
func NewPipeline(d Deps) *Pipeline {
	return &Pipeline{Deps: d, self: sessions.Internal(), versions: map[locker.Object]*locker.Lock{},
		throttle: newThrottle(), ReadReplicas: noReplicas{}}
}

// Register sets the handler of an operation.
func (p *Pipeline) Register(code wire.Op, op Op) { p.ops[code] = op }

// Handler returns it, or nil.
func (p *Pipeline) Handler(code wire.Op) Op { return p.ops[code] }

// Receive takes a client's request. An update that is resent takes effect only once.
func (p *Pipeline) Receive(s *sessions.Session, m *wire.Request) {
	s.Done.Acknowledge(m.Oldest)
	if s.Done.Overfull() {
		p.Sessions.Evict(s, "it does not acknowledge its completed requests")
		return
	}
	if m.Op.Mutates() && p.Sessions.EvictedElsewhere(s) {
		p.Sessions.Evict(s, sessions.ReasonFenced)
		return
	}
	p.Env.Counts.Requests++
	s.LastRequest = p.Env.Now
	if m.Flags&(wire.ReqReclaim|wire.ReqReplay) == 0 && m.Op != wire.OpGetattr { // a reclaim holds these back
		p.Sessions.Absences.End(s)
	}
	if p.ops[m.Op] == nil {
		p.Sessions.Fail(s, m.Tid, errno.ENOSYS)
		return
	}
	if m.Flags&(wire.ReqReplay|wire.ReqRetry) != 0 && m.Op.Mutates() && p.duplicate(s, m) {
		return
	}
	if q := p.New(s, m); s.Ending() { // a flush that it carries was refused
		q.Finish()
	} else if q.Async() {
		p.chargeUpdate(q)
		p.StartAsync(q)
	} else if len(s.Parked) >= MaxParked && m.Op != wire.OpSetlk { // file locks have their own limit
		p.Sessions.RefuseExcess(s, m.Tid, "requests wait")
		q.Finish()
	} else if !p.throttled(q) {
		q.Run()
	}
}

// duplicate reports whether m is in progress or completed, and answers it in the second case.
func (p *Pipeline) duplicate(s *sessions.Session, m *wire.Request) bool {
	p.Env.Work(len(s.Parked) / requestWork)
	if slices.ContainsFunc(s.Parked, func(q sessions.Request) bool { return q.RequestTid() == m.Tid }) {
		return true
	}
	ino, done := s.Done.Find(m.Tid)
	if !done {
		return false
	}
	if op := p.Unfinished(m, ino); op != nil {
		q := p.alloc(s, m, op)
		q.completed, q.Pos = true, s.SafeAt(m.Tid)
		q.Run()
	} else {
		p.AnswerCompleted(s, m, ino)
	}
	return true
}

// Replay runs a request of client replay. done is called when it ends, unless it is killed.
func (p *Pipeline) Replay(s *sessions.Session, m *wire.Request, done func()) {
	q := p.New(s, m)
	q.Replayed, q.done = true, done
	q.Run()
}

// New applies the cap releases that m carries, and returns a request that has not run yet.
func (p *Pipeline) New(s *sessions.Session, m *wire.Request) *Request {
	for i := range m.Release {
		p.Caps.OnUpdate(s, &m.Release[i])
	}
	return p.alloc(s, m, p.ops[m.Op])
}

// Internal returns a request of the rank itself, which has not run yet.
func (p *Pipeline) Internal(verb string, ino wire.Ino, op Op) *Request {
	q := p.alloc(p.self, &wire.Request{Ino: ino}, op)
	q.verb = verb
	return q
}

func (p *Pipeline) alloc(s *sessions.Session, m *wire.Request, op Op) *Request {
	if len(p.free) == 0 {
		p.free = append(p.free, &Request{})
	}
	q := p.free[len(p.free)-1]
	p.free = p.free[:len(p.free)-1]
	p.lastID++
	q.p, q.Request, q.Session, q.Author, q.Handler = p, m, s, s, op
	q.Locks.Owner, q.Locks.User = locker.Owner{Client: s.ID(), Req: p.lastID}, q
	q.began = max(p.Env.Now, 1)
	return q
}

// Parked lists the requests of s that wait.
func (p *Pipeline) Parked(s *sessions.Session) (list []*Request) {
	for _, q := range s.Parked {
		list = append(list, q.(*Request))
	}
	return list
}

// Internals lists the rank's own requests that wait.
func (p *Pipeline) Internals() []*Request { return p.Parked(p.self) }

// HasInternal reports whether one of them has this verb and inode.
func (p *Pipeline) HasInternal(verb string, ino wire.Ino) bool {
	return slices.ContainsFunc(p.Internals(), func(q *Request) bool { return q.verb == verb && q.Ino == ino })
}

// Kill ends the parked requests of a session that has ended.
func (p *Pipeline) Kill(s *sessions.Session) {
	for len(s.Parked) > 0 {
		q := s.Parked[len(s.Parked)-1].(*Request)
		if op, ok := q.Handler.(Aborter); ok {
			op.Abort(q)
		}
		if q.Replayed {
			q.done = nil
		}
		q.Finish()
	}
}

// Ready counts the requests that the next Settle will run.
func (p *Pipeline) Ready() int { return len(p.ready) }

// Settle brings the locks to rest and runs the woken requests, until nothing moves or the step
// has become too long.
func (p *Pipeline) Settle() {
	p.SettleLocks()
	for ; len(p.ready) > 0; p.SettleLocks() {
		for i := 0; i < len(p.ready); i++ { // the list grows
			if p.Env.StepWork() >= SettleWork {
				p.ready = p.ready[i:]
				p.SettleLocks()
				return
			}
			if q := p.ready[i]; q.Alive() {
				p.rerun(q.Request)
			}
		}
		p.ready = p.ready[:0]
	}
	if len(p.versions) > 0 {
		maps.DeleteFunc(p.versions, func(_ locker.Object, l *locker.Lock) bool { return l.Idle() })
	}
}

// rerun runs a request that has waited. It may release a dentry lock before it has looked the
// dentry up again, and its author's lease must count again then too.
func (p *Pipeline) rerun(q *Request) {
	leased := make([]*cache.Dentry, 0, 8)
	for i := range q.Locks.Len() {
		if dn, ok := q.Locks.At(i).Object().(*cache.Dentry); ok && len(dn.Leases()) > 0 {
			leased = append(leased, dn)
		}
	}
	q.woken = false
	p.Env.Timers.Stop(&q.alarm)
	q.Run()
	for _, dn := range leased {
		if !dn.Dropped() {
			p.Caps.Refresh(dn)
		}
	}
}

// Run drives the request until it ends or waits.
func (q *Request) Run() {
	p := q.p
	if p == nil || q.replied { // it was woken twice
		return
	}
	switch e := q.attempt(); {
	case e == errno.OK && q.held:
		p.hold(q)
		return
	case e == errno.OK:
	case e == errno.Parked:
		must.Holdf(q.slot != 0, "%v parked without a reason", q.Op)
		return
	case e == errno.Detached:
		q.replied, p.detached = true, append(p.detached, q)
		p.account(q)
		q.unpark() // it outlives its session
		return
	case q.completed:
		p.AnswerCompleted(q.Session, q.Request, q.Ino)
	case e == errno.Redirected:
		q.redirect()
	default: // an error shows state like any other reply
		must.Holdf(!q.replied, "%v answered twice", q.Op)
		q.send(q.Stamp, &wire.Reply{Tid: q.Tid, Errno: uint32(e)})
	}
	q.Finish()
}

func (q *Request) attempt() (e errno.Code) {
	p := q.p
	p.Env.Work(requestWork)
	if q.resume != nil {
		return q.resume()
	}
	q.Unpin()
	q.Locks.Begin()
	q.Stamp, q.multiStep = 0, false
	if q.versions != nil {
		q.versions.Begin()
	}
	switch {
	case p.Sessions.Quiet() && !q.Replayed && (q.Op.Mutates() || q.IsInternal()):
		p.Sessions.AfterQuiet(q.Waker())
		e = q.Park(WaitQuiet)
	case q.Session.Policy == nil || q.Authorised:
		e = q.Handler.Plan(q)
	default:
		e = p.Guard.Plan(q)
	}
	if e == errno.OK {
		e = q.awaitThaws()
	}
	if e != errno.OK {
		q.releaseVersions()
		return e
	}
	p.Env.Work(q.Locks.Len())
	if held, _ := q.Locks.Acquire(p.Engine); !held {
		q.releaseVersions()
		q.recheckLeases() // it may have left one queue for an earlier one
		return q.ParkLocked(WaitLock)
	}
	if len(p.versions) > 0 && !q.acquireVersions() {
		return q.ParkLocked(WaitLock)
	}
	if q.awaitsSize() {
		return q.ParkLocked(WaitSize)
	}
	if e = q.checkClaims(); e != errno.OK {
		return e
	}
	return q.Handler.Apply(q)
}

// WaitSize is the reason of a request that waits for the probe of a dead writer's file (R1).
const WaitSize = "the size of the file is being recovered"

// awaitsSize reports whether the request has locked a size that is not known yet. It is woken when it is.
func (q *Request) awaitsSize() bool {
	for i := range q.Locks.Len() {
		if l := q.Locks.At(i); l.Recovering() {
			q.p.Caps.AwaitOpen(l.Object().(*cache.Inode), q.Session, 0, q.Waker())
			return true
		}
	}
	return false
}

// OnFinish has Finish call fn.
func (q *Request) OnFinish(fn func()) { q.done = fn }

// Finish ends the request and releases its locks and pins.
func (q *Request) Finish() {
	p, done := q.p, q.done
	must.Holdf(p != nil, "a request ends twice")
	p.account(q)
	q.keepLeases()
	q.Unlock()
	q.Unpin()
	q.unpark()
	if len(p.detached) > 0 {
		p.detached = slices.DeleteFunc(p.detached, func(other *Request) bool { return other == q })
	}
	p.Env.Timers.Set(&q.alarm, 0)
	locks := q.Locks // its slice is worth keeping
	*q = Request{}
	q.Locks = locks
	p.free = append(p.free, q)
	if done != nil {
		done()
	}
}

// Package locksvc serves flock and fcntl locks (4.13). Package filelock decides who gets a lock. This
// one connects its tables to requests and sessions, and rebuilds them after a failover or an import.
// Locks are not journaled: clients declare what they hold and wait for.
package locksvc

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Deps are the components that a Service uses.
type Deps struct {
	*request.Pipeline
	Peers *output.Peers
	Graph *filelock.Graph
	// WithinScope wraps done so that an inode outside the path of the session's key appears missing.
	WithinScope func(s *sessions.Session, done func(subtree.Place)) func(subtree.Place)
	// Released reports that a file has lost its last lock.
	Released func(*cache.Inode)
	// DelegateBelow is the number of locks that a client must not reach by its delegations.
	DelegateBelow int
}

// Service holds the file locks of one rank.
type Service struct {
	Deps
	Deadlocks *deadlock.Detector

	files   []*cache.Inode     // those with a table
	waiters map[uint64]*waiter // by request id
	clients map[*sessions.Session]*client
	untold  []*waiter // waiters whose clients do not know their tickets, oldest first
	tellAt  timer.Timer
	probes  probes
	yields  yields

	delegations delegations

	newestCall int64 // the latest calledAt of any waiter

	frozen      map[*cache.Inode]wire.Ino // files that are being exported, with the subtree's root
	offers      map[wire.Ino]offer
	importing   int // imports whose locks are being installed
	afterImport waits.List
}

// client is what the service knows of a session.
type client struct {
	waiters      map[wire.Tid]*waiter
	claims       []claim
	incoming     map[wire.Ino]*incoming
	leaving      []*wire.LocksLeave // of exports that may still be running
	probeOverdue bool
	delegations  []*delegation
}

// New registers setlk and getlk with the pipeline. Nothing is granted before Restore.
func New(d Deps) *Service {
	x := &Service{Deps: d, waiters: map[uint64]*waiter{}, clients: map[*sessions.Session]*client{},
		frozen: map[*cache.Inode]wire.Ino{}, offers: map[wire.Ino]offer{}, yields: yields{listed: map[*cache.Inode]bool{}}}
	x.delegations = delegations{byFile: map[*cache.Inode]*delegation{}, users: soleUsers{}}
	x.Deadlocks = deadlock.New(waitGraph{x}, &d.Env.Timers, d.Env.Epoch)
	d.Graph.Freeze()
	d.Register(wire.OpSetlk, setlk{x})
	d.Register(wire.OpGetlk, getlk{x})
	return x
}

// Files counts the files with locks.
func (x *Service) Files() int { return len(x.files) }

// Tick does what is due.
func (x *Service) Tick() {
	x.tellTickets(x.Env.Now + tellTogetherNs)
	x.expireProbes()
	x.endYields()
	x.expireDelegations()
	if x.Env.Active() {
		x.Deadlocks.Tick(x.Env.Now)
	}
}

func (x *Service) client(s *sessions.Session) *client {
	if x.clients[s] == nil {
		x.clients[s] = &client{waiters: map[wire.Tid]*waiter{}, incoming: map[wire.Ino]*incoming{}}
	}
	return x.clients[s]
}

// table returns the locks of in, or nil. A table keeps its inode cached.
func table(in *cache.Inode) *filelock.Table {
	if in.File() == nil {
		return nil
	}
	return in.File().Locks
}

// scan is table for a caller that will look at all its locks.
func (x *Service) scan(in *cache.Inode) *filelock.Table {
	x.Env.Work(1 + table(in).Len()/locksPerUnit)
	return table(in)
}

// locksPerUnit is how many ranges are compared for one unit of work.
const locksPerUnit = 64

// contended lists the files that have waiters, in no fixed order.
func (x *Service) contended() []*cache.Inode {
	files := map[*cache.Inode]bool{}
	for _, w := range x.waiters {
		files[w.In] = true
	}
	x.Env.Work(len(x.waiters))
	return slices.Collect(maps.Keys(files))
}

func (x *Service) ensureTable(in *cache.Inode) *filelock.Table {
	if f := in.EnsureFile(); f.Locks == nil {
		f.Locks, f.LockIndex = x.Graph.NewTable(), len(x.files)
		x.files = append(x.files, in)
	}
	return table(in)
}

// countWork counts what the tables have looked at.
func (x *Service) countWork() { x.Env.Work(1 + x.Graph.TakeWork()/locksPerUnit) }

// changed follows every change of a table. It answers the waiters that got their locks, once the
// journal is durable up to after, and drops the table if it is empty.
func (x *Service) changed(in *cache.Inode, granted []filelock.Waiter, after journal.Pos) {
	x.endDroppedDelegation(in)
	x.watchYields(in)
	for i := range granted {
		if w := x.dequeue(granted[i].Req); w != nil {
			rep := &wire.Reply{Tid: w.Tid, Lock: w.Lock}
			rep.Lock.Ticket = granted[i].Ticket
			noted := x.Sessions.Absences.NoteLock(in, w.Lock)
			x.Sessions.Send(w.Session, max(after, noted, in.Stamp.For(w.Session.ID())), uint64(w.Tid), rep)
			w.Finish()
		}
	}
	x.reviewMissing(in)
	if f := in.File(); f.Locks.Empty() {
		last := len(x.files) - 1
		x.files[last].File().LockIndex, x.files[f.LockIndex] = f.LockIndex, x.files[last]
		f.Locks, x.files = nil, slices.Delete(x.files, last, last+1)
		delete(x.frozen, in)
		x.Cache.Touch(in)
		x.Released(in)
	}
}

// DropAll queues a job that ends the locks of a session whose requests have been killed. Others get
// them only when its close is durable at the given position.
func (x *Service) DropAll(s *sessions.Session, closed journal.Pos) {
	x.DropClaims(s)
	defer x.endProbesAfterJobs(s, x.clients[s])
	delete(x.clients, s)
	if x.Graph.Count(s.ID()) == 0 {
		return
	}
	x.Sessions.Queue(s, env.Each(slices.Clone(x.files), func(in *cache.Inode) {
		if table(in) == nil || !table(in).Holds(s.ID()) {
			return
		}
		granted, _ := table(in).DropClient(s.ID())
		x.countWork()
		x.changed(in, granted, closed)
	}, nil))
}

// LockedBy lists the files on which s has locks, sorted, unless they are too many or not all known.
func (x *Service) LockedBy(s *sessions.Session, limit int) (files []wire.Ino, unknown bool) {
	arriving := x.importing > 0 || x.clients[s] != nil && len(x.clients[s].incoming) > 0
	if x.Graph.Count(s.ID()) == 0 {
		return nil, arriving
	}
	if len(x.files) > env.TurnWork*locksPerUnit {
		return nil, true
	}
	x.Env.Work(len(x.files) / locksPerUnit)
	for _, in := range x.files {
		if table(in).Holds(s.ID()) {
			files = append(files, in.Ino())
		}
	}
	if len(files) > limit {
		return nil, true
	}
	slices.Sort(files)
	return files, arriving
}

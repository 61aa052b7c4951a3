package cut

import (
	"math"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/wire"
)

// Lock is the isnap lock of the roots of one cut. Rank 0 is its authority, and the other ranks have
// replicas. Covered updates and write caps need it in sync. Each rank holds one rdlock for all its
// writers, so a gather ends when they have stopped.
type Lock struct {
	locker.Plain
	locks    [1]locker.Lock
	engine   *locker.Engine
	root     wire.Ino
	send     func(to wire.Rank, m locker.Msg)
	replica  bool
	replicas []wire.Rank

	writers, leader locker.LockSet
}

// The owners of its holds.
var writersOwner, leaderOwner = locker.Owner{Req: math.MaxUint64}, locker.Owner{Req: math.MaxUint64 - 1}

func (l *Lock) init(own wire.Rank, ranks []wire.Rank) {
	l.writers.Owner, l.leader.Owner = writersOwner, leaderOwner
	if l.replica = own != 0; !l.replica {
		l.replicas = ranks[1:]
	}
	l.lock().Init(locker.ISnap, l)
	l.writers.Rd(l.lock())
	held, _ := l.writers.Acquire(l.engine)
	must.Holdf(held, "%v: a new lock is not readable", l.lock())
}

func (l *Lock) lock() *locker.Lock { return &l.locks[0] }
func (l *Lock) open() bool         { return l.lock().State() == "sync" }

// requestXlock begins the freeze, at rank 0. It waits at least for that rank's own writers.
func (l *Lock) requestXlock() {
	l.leader.X(l.lock())
	l.leader.Acquire(l.engine)
}

func (l *Lock) xlocked() bool { return l.leader.Holds(l.lock(), locker.X) }

// Key implements locker.Object, as do the next methods.
func (l *Lock) Key() locker.Key       { return locker.Key{Ino: l.root} }
func (l *Lock) Locks() []locker.Lock  { return l.locks[:] }
func (l *Lock) Replicas() []wire.Rank { return l.replicas }

func (l *Lock) Traits() locker.Traits {
	if l.replica {
		return locker.Replica
	}
	return 0
}

// Tell sends a message of the lock. A replica need not ask for sync, to which the lock returns anyway.
func (l *Lock) Tell(to wire.Rank, m locker.Msg) {
	if l.replica {
		to = 0
	}
	if m != locker.MsgReqRd {
		l.send(to, m)
	}
}

// abandon lets the lock return to sync without the other ranks.
func (l *Lock) abandon() {
	e, replicas := l.engine, l.replicas
	l.replica, l.replicas = false, nil
	for _, rank := range replicas {
		e.ReplicaGone(l.lock(), rank)
	}
	l.leader.Release(e)
	l.writers.Release(e)
	e.Touch(l.lock())
}

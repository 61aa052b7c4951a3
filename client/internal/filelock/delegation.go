package filelock

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// delegation lets the client grant those locks of a file that meet no conflict. They are recorded like
// the rank's grants. So a delegation needs no recovery: it ends whenever the locks are declared.
// It also ends with its term, since a host that is cut off hears of no recall and no fence (K4).
type delegation struct {
	from *session.Session
	// ticket is that of every lock under the delegation. Nobody sees it until that has ended.
	ticket uint64
	// until counts from the request, because the reply may have been delayed for any time.
	until int64
	// sharedOnly: other clients may hold shared locks, so only the rank can grant an exclusive one.
	sharedOnly bool
	// queriesOnly: no other client holds a lock, and the rank grants all. It may end this without an answer.
	queriesOnly bool
}

// accept takes the delegation that came with a grant. in may be nil.
func (l *Locks) accept(ino wire.Ino, in *inode.Inode, d delegation) {
	l.mu.Lock()
	if l.delegations == nil {
		l.delegations = map[wire.Ino]delegation{}
	}
	l.delegations[ino] = d
	unlocking := len(l.unlocks[ino]) > 0 // that request would also drop later locks of its owner
	l.mu.Unlock()
	if unlocking || l.Env.Leaving {
		l.Return(ino, in)
	}
}

// decidesLocally reports whether the request lk would succeed, and needs no rank for it.
func (l *Locks) decidesLocally(in *inode.Inode, lk wire.FileLock) (d delegation, local bool) {
	const mostAdded = 2 // by a lock in the middle of another
	l.mu.Lock()
	d, held := l.delegations[in.Ino]
	l.mu.Unlock()
	switch {
	case !held || d.from != in.At || !d.from.MayGrant(d.until):
		return d, false
	case d.sharedOnly && lk.Type == wire.LockWrite:
		return d, false
	case lk.Type > wire.LockWrite || lk.Start > lk.End || in.Locks.Len()+mostAdded > wire.MaxDelegatedLocks:
		return d, false
	}
	return d, !in.Locks.Conflicts(lk)
}

// setLocally reports whether it has taken or dropped the lock.
func (l *Locks) setLocally(in *inode.Inode, lk wire.FileLock) bool {
	d, local := l.decidesLocally(in, lk)
	local = local && !d.queriesOnly
	if local {
		lk.Ticket = d.ticket
		in.Locks.Grant(in.LockMirror(), lk)
		l.Local.Add(1)
	}
	return local
}

// Return ends the delegation of a file, if there is one. in is locked or nil.
func (l *Locks) Return(ino wire.Ino, in *inode.Inode) {
	if d, held := l.take(ino); held {
		l.sendReturn(d, ino, in)
	}
}

func (l *Locks) take(ino wire.Ino) (d delegation, held bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	d, held = l.delegations[ino]
	delete(l.delegations, ino)
	return d, held
}

func (l *Locks) sendReturn(d delegation, ino wire.Ino, in *inode.Inode) {
	if !d.from.IsOpen() {
		return // the locks will be declared, or recalled again
	}
	l.noteParkedUnlocks(ino)
	m := &wire.LocksReturn{Ino: ino, Ticket: d.ticket}
	if in != nil && !d.queriesOnly {
		m.Locks = slices.Collect(in.Locks.All())
	}
	d.from.Send(m)
}

// noteParkedUnlocks marks a file whose unanswered unlocks may be waiting at the rank for this return.
func (l *Locks) noteParkedUnlocks(ino wire.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.unlocks[ino]) > 0 {
		l.parked[ino] = true
	}
}

// OnRecall also answers for a delegation that it does not know, which may be a predecessor's.
func (l *Locks) OnRecall(o *op.Op, s *session.Session, m *wire.LocksRecall) {
	in := l.Inodes.Lock(o, m.Ino)
	l.take(m.Ino)
	l.sendReturn(delegation{from: s, ticket: m.Ticket}, m.Ino, in)
}

// ReturnAll precedes a takeover, whose new process may be of an older version. It needs an exclusive
// operation.
func (l *Locks) ReturnAll() {
	for ino := range l.delegations {
		l.Return(ino, l.Inodes.Get(ino))
	}
}

// ForgetDelegations drops those of a rank's previous holder. It needs an exclusive operation.
func (l *Locks) ForgetDelegations(s *session.Session) {
	maps.DeleteFunc(l.delegations, func(_ wire.Ino, d delegation) bool { return d.from == s })
}

package migrate

import (
	"cmp"
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Options say how much an export may disturb.
type Options struct {
	Patient   bool // it may exceed Config.FreezeNs
	Balancing bool // it must take no pinned directory along
	// Deadline ends it unless it is frozen by then; 0: never. Pieces that have gone stay there.
	Deadline int64
}

// Move is an export that the rank itself wants. It changes no pin. An imported subtree goes by way
// of the rank that has its dentry.
type Move struct {
	Ino wire.Ino
	To  wire.Rank
	Why string // for the log and `capstan why`
	Options
}

// Starter is what the placement policies need of a Migrator.
type Starter interface {
	Start(mv Move, done func(errno.Code))
}

// Start queues a move. Unless the rank crashes, Run calls done when the subtree has durably left
// this rank and its cache, or with the reason why it stays; see Explain.
func (m *Migrator) Start(mv Move, done func(errno.Code)) {
	q := m.Internal("handover", mv.Ino, &move{m, mv, done})
	q.AllowFrag = true
	q.Requeue()
}

// Explain says why a move failed. EINVAL means that the inode or the target is unsuitable.
func Explain(e errno.Code) string { return cmp.Or(reasons[e], fmt.Sprintf("errno %d", e)) }

var reasons = map[errno.Code]string{
	errno.ESTALE:    "its rank does not have it any more",
	errno.EBUSY:     "it is in use in a way that cannot be moved now",
	errno.EPERM:     "there is a pinned directory below it",
	errno.EAGAIN:    "the other rank is not active",
	errno.E2BIG:     "there are too many names below it",
	errno.ETIME:     "it has taken too long",
	errno.ENOSPC:    "the OSDs are full",
	errno.ETIMEDOUT: "it would have stood still for longer than the freeze budget (mds_freeze_budget)",
}

// move is the operation that runs a Move.
type move struct {
	*Migrator
	Move
	done func(errno.Code)
}

func (m *move) String() string {
	return fmt.Sprintf("handover ino %v to mds.%d: %s", m.Ino, m.To, m.Why)
}

func (m *move) Plan(q *request.Request) (e errno.Code) {
	next, begun := m.To, m.exports[m.Ino] != nil
	if row := m.Subtrees.Get(m.Ino); row != nil {
		next = row.Rank
	}
	q.Disown()
	switch q.In, e = q.Inode(m.Ino); {
	case e != errno.OK:
	case q.In.IsStray():
		e = errno.ESTALE
	case !q.In.IsDir() && !q.In.InLinksDir() || m.Ino == wire.RootIno:
		e = errno.EINVAL
	case m.To == m.Env.Rank:
	case !m.mayImport(q.In, m.To):
		e = errno.EINVAL
	case begun && m.drivenBy(q) == nil:
		e = errno.EBUSY
	case !begun && !m.Env.PeerActive(next):
		e = errno.EAGAIN // only a pin waits for a failover
	case m.Deadline != 0 && m.Env.Now >= m.Deadline && m.Phase(m.Ino) < Draining:
		e = errno.ETIME
	case m.Log.Full():
		e = errno.ENOSPC
	default:
		e = m.Migrator.Plan(q, next, q.In.Rec.ExportPin(), m.Options)
	}
	if e == errno.OK {
		return e
	}
	return m.report(q, e)
}

func (m *move) Apply(q *request.Request) errno.Code {
	if m.To == m.Env.Rank {
		return m.report(q, errno.OK)
	}
	next := m.Target(q)
	e := m.Migrator.Apply(q)
	if e == errno.OK && next != m.To {
		m.Peers.Send(next, q.Pos, &wire.HandOn{Ino: m.Ino, To: m.To, Why: m.Why})
	}
	return m.report(q, e)
}

func (m *move) report(q *request.Request, e errno.Code) errno.Code {
	if e == errno.Redirected {
		e = errno.ESTALE
	}
	if e != errno.Parked {
		m.Log.WhenDurable(q.Pos, func() { m.callbacks.Wait(func() { m.done(e) }) })
	}
	return e
}

// onForward continues another rank's move.
func (m *Migrator) onForward(from wire.Rank, msg *wire.HandOn) {
	if row := m.Subtrees.Get(msg.Ino); row.Is(record.Importing) {
		row.Wait(func() { m.onForward(from, msg) })
		return
	}
	m.Start(Move{Ino: msg.Ino, To: msg.To, Why: msg.Why}, func(e errno.Code) {
		if e != errno.OK && e != errno.ESTALE {
			m.Env.Infof("%v, which mds.%d gave back for mds.%d (%s), stays: errno %d", msg.Ino, from, msg.To, msg.Why, e)
		}
	})
}

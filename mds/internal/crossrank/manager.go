// Package crossrank runs a rename, link, unlink or rmdir that involves several ranks as one transaction
// (docs/internals/ranks.md). Package twophase has the commit protocol; this one decides who takes
// part and changes the namespace. The rank that received the request coordinates:
//
//	draft.go        find the dentries and inodes and their ranks, without locks
//	transaction.go  have each rank prepare, in rank order so that no two transactions deadlock; commit
//	participant.go  prepare a part for another rank, and hold its locks until the outcome is known
//	part.go         lock and check a rank's part, whether it coordinates or participates
//	apply.go        make its changes
//
// If anything differs from the draft or is migrating, the attempt is aborted and drafted again.
package crossrank

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/twophase"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Migrator keeps subtrees and imported fragments.
type Migrator interface {
	// Rejoined ends the subtree of a local directory whose dentry was another rank's.
	Rejoined(ent *update.Entry, in *cache.Inode)
	// StableFrag returns the contents of an imported fragment once none of its entries is moving.
	StableFrag(q *request.Request, in *cache.Inode) (*cache.Dir, errno.Code)
	// Detach makes one of its own fragments, whose dentry is gone, independent of it.
	Detach(ent *update.Entry, frag *cache.Inode, name string)
}

// Deps are the components that a Manager uses.
type Deps struct {
	*namespace.Tree
	Strays   *namespace.Strays
	Requests *request.Pipeline
	Leases   *issuer.Leases
	Ancestry *ancestry.Walker
	Peers    twophase.Sender
	Migrator Migrator
	// DropPrepare discards a queued Prepare that has turned out to be a duplicate.
	DropPrepare func(from wire.Rank, id uint64)
}

// Manager holds the transactions that a rank coordinates or takes part in.
type Manager struct {
	Audited func(dir *cache.Inode) wire.Audited // may be nil
	// Crossed reports a commit with another rank that has changed an entry of dir. It may be nil.
	Crossed func(dir *cache.Inode, other wire.Rank)

	Deps
	Coordinator *twophase.Coordinator
	*twophase.Participant[*Participation]
	Hooks struct{ GainsLink func(*wire.InodeChange) bool }

	open     []*transaction
	resolved func()
}

// Init prepares the zero Manager.
func (m *Manager) Init(d Deps) {
	m.Deps = d
	m.Coordinator = twophase.NewCoordinator(d.Env.Rank, d.Peers, d.Log, &d.Env.Timers, d.Updates.Defer)
	m.Participant = twophase.NewParticipant(participantHost{m}, d.Peers, d.Log)
	m.Hooks.GainsLink = func(c *wire.InodeChange) bool { return c.Lost.None() }
}

// Voting counts those that it has begun and not decided.
func (m *Manager) Voting() int { return len(m.open) }

// Coordinating reports whether one of its own has begun to lock, or is not done on all ranks.
func (m *Manager) Coordinating() bool {
	return m.Coordinator.Len() > 0 || slices.ContainsFunc(m.open, func(t *transaction) bool { return t.id != 0 })
}

// Len counts the unfinished transactions in either role.
func (m *Manager) Len() int { return len(m.open) + len(m.Parts()) + m.Coordinator.Len() }

// Handle reports whether a message was about a transaction or an ancestor query.
func (m *Manager) Handle(from wire.Rank, msg wire.Message) bool {
	switch msg := msg.(type) {
	case *wire.Prepare:
		if !m.Env.Stopped(from) { // else nobody is left to decide
			m.OnPrepare(from, msg)
		}
	case *wire.Prepared:
		if i := slices.IndexFunc(m.open, func(t *transaction) bool { return t.id == msg.ID }); i >= 0 {
			m.open[i].onVote(from, msg)
		} else if msg.Errno == 0 {
			m.Coordinator.Answer(from, msg.ID)
		}
	case *wire.Decided:
		if m.OnDecided(from, msg) {
			m.DropPrepare(from, msg.ID)
		}
	case *wire.PartDone:
		m.Coordinator.Acknowledged(from, msg.ID)
	case *wire.Climb:
		m.Ancestry.OnQuery(from, msg)
	case *wire.Climbed:
		m.Ancestry.OnAnswer(msg)
	default:
		return false
	}
	return true
}

// Run does the background work of a step.
func (m *Manager) Run() {
	if done := m.resolved; done != nil && len(m.Parts()) == 0 {
		m.resolved = nil
		done()
		m.Requests.Settle()
	}
	if m.Env.Active() {
		m.Coordinator.Run(m.Env.Now)
	}
	for m.RunWaiters() {
		m.Requests.Settle()
	}
}

// Resend repeats the unanswered votes and commits to a rank; with NoRank, to all.
func (m *Manager) Resend(to wire.Rank) {
	m.Participant.Resend(to)
	m.Coordinator.Resend(to)
}

// PeerUp repeats all that awaits an answer of a rank.
func (m *Manager) PeerUp(rank wire.Rank) {
	m.Resend(rank)
	m.Ancestry.PeerUp(rank)
	for _, t := range m.open {
		if voter, prepare := t.ballot.Awaited(); voter == rank {
			m.Peers.Send(rank, 0, prepare)
		}
	}
}

// RanksStopped ends the waits for stopped ranks. They would not have stopped with an open commit.
func (m *Manager) RanksStopped() {
	m.AbortFrom(m.Env.Stopped)
	m.Coordinator.Release(func(rank wire.Rank, _ uint64) bool { return m.Env.Stopped(rank) })
	for _, t := range m.open {
		if t.voterAbsent() {
			t.retryLater()
		}
	}
}

// Records returns the open records for a segment head.
func (m *Manager) Records() []record.Transaction {
	return append(m.Participant.Records(), m.Coordinator.Records()...)
}

// Replay takes a record of the journal.
func (m *Manager) Replay(rec *record.Transaction) error {
	m.Coordinator.Replay(rec)
	return m.Participant.Replay(rec)
}

// Resolve asks for the outcomes of the replayed parts. Run calls done when none is in doubt.
func (m *Manager) Resolve(done func()) {
	m.resolved = done
	for _, x := range m.Parts() {
		m.Env.Infof("mds.%d is asked what became of its %v", x.Coordinator, x.Request.Op)
	}
	m.Resend(wire.NoRank)
	m.RanksStopped()
}

// Resolving reports whether recovery waits for that.
func (m *Manager) Resolving() bool { return m.resolved != nil }

// Resolves reports whether msg must be handled meanwhile.
func (m *Manager) Resolves(msg wire.Message) bool {
	switch msg.(type) {
	case *wire.Prepared, *wire.Decided, *wire.PartDone:
		return m.Resolving()
	}
	return false
}

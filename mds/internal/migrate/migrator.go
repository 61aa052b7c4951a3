// Package migrate moves authority over subtrees between ranks (docs/internals/ranks.md, 5.4). The
// exporter flushes the subtree and recalls its caps, so that its offer carries only the root.
//
//	read     cache all directories; export pieces first if there is too much   read.go, pieces.go
//	precopy  recall idle caps and leases and flush, while requests go on       precopy.go
//	freeze   park requests, recall the rest, flush, trim the journal           freeze.go
//	offer    Export ──▶ the importer journals it, and answers Imported         export.go, import.go
//	commit   journal the new authority ──▶ ExportEnd; the importer serves
//
// A request drives each export and holds the root's locks. If it ends before the commit, nothing
// has changed. A fragment, or a file in a links directory, moves like a directory.
package migrate

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Config limits an export.
type Config struct {
	Entries  int   // that are frozen together, unless the subtree cannot be divided
	FreezeNs int64 // how long a Move may keep them frozen; 0: no limit
}

// Deps are the components below a Migrator.
type Deps struct {
	*request.Pipeline
	Peers        *output.Peers
	Stats        *rstat.Tracker
	Ancestors    *replica.Ancestors
	FileLocks    *locksvc.Service
	Names        *namespace.Tree
	Transactions Transactions
	Host         Host
}

// Host is the rest of the rank.
type Host interface {
	NewSegment()
	// HoldPurges keeps the existing strays while clients that have them open find this rank.
	// Only the files below root can be such ones, or with nil all.
	HoldPurges(root *cache.Inode)
	// StopDistributing keeps further fragments of a directory from leaving.
	StopDistributing(dir wire.Ino)
	// Imported reports a new local directory. isRoot says that another rank has its dentry.
	Imported(in *cache.Inode, isRoot bool)
}

// Transactions are the renames across ranks.
type Transactions interface {
	// AfterLinking and AfterCommit defer fn, and return true, while a prepared transaction changes
	// the dentry of this inode, or has this ID.
	AfterLinking(ino wire.Ino, fn func()) bool
	AfterCommit(id uint64, fn func()) bool
	// DetachFrags starts transactions that call Migrator.Detach for an imported fragment's own.
	DetachFrags(ino wire.Ino)
}

// Hooks are single steps, which tests may replace.
type Hooks struct {
	Leases     func(*cache.Dentry) []*cache.Lease // those that an export must recall
	Trim       func() journal.Pos                 // of the journal, during a freeze
	Accept     func(*subtree.Row)                 // answers an offer
	Unresolved func() []wire.Rank                 // the peers to ask after a replay
}

// FreezeCounts are the totals of a rank's exports.
type FreezeCounts struct {
	Moved     uint64 // directories that went to another rank
	Pieces    uint64 // those that went ahead of an ancestor
	GaveUp    uint64 // exports that exceeded the freeze budget
	FrozenNs  int64  // the sum of all freezes
	LongestNs int64
}

// Migrator runs a rank's exports and imports. The state of an import is its row in the table.
type Migrator struct {
	Deps
	Config Config
	Hooks  Hooks
	Delay  subtree.Delay

	exports   map[wire.Ino]*export
	byRoot    []*export      // see sorted
	exported  []*cache.Inode // roots that leave the cache once their requests have ended
	callbacks waits.List     // of ended moves
	trimmedAt journal.Pos    // the journal's end after the last trim of this step
	Counts    FreezeCounts

	// AfterCut defers fn, and returns true, while a snapshot is being taken. It may be nil.
	AfterCut func(fn func()) bool
}

// New returns an idle Migrator.
func New(cfg Config, deps Deps) *Migrator {
	m := &Migrator{Deps: deps, Config: cfg, exports: map[wire.Ino]*export{}}
	m.Hooks = Hooks{Leases: (*cache.Dentry).Leases, Trim: m.trim, Accept: m.accept, Unresolved: m.unresolved}
	return m
}

// send sends a message once all that has been journaled is durable.
func (m *Migrator) send(to wire.Rank, msg wire.Message) { m.Peers.Send(to, m.Log.End(), msg) }

// journalRow submits an entry with one row.
func (m *Migrator) journalRow(rec record.Subtree) *subtree.Row {
	ent := m.Updates.Begin()
	row := m.Subtrees.Journal(&ent.Update, rec)
	m.Updates.Submit(ent)
	return row
}

// Handle takes another rank's message, or returns false.
func (m *Migrator) Handle(from wire.Rank, msg wire.Message) bool {
	switch msg := msg.(type) {
	case *wire.Export:
		m.onOffer(from, msg)
	case *wire.Imported:
		m.onAnswer(from, msg)
	case *wire.ExportEnd:
		m.onOutcome(from, msg)
	case *wire.ExportAsk:
		m.repeatOutcome(from, msg.Ino, msg.Attempt)
	case *wire.ImportEnded:
		if row := m.Subtrees.Get(msg.Ino); committed(row, from, msg.Attempt) {
			m.acknowledged(row)
		}
	case *wire.GiveBack:
		m.onRecall(from, msg.Ino)
	case *wire.Kept:
		m.onRecallRefused(msg)
	case *wire.HandOn:
		m.onForward(from, msg)
	default:
		return false
	}
	return true
}

// PeerUp repeats the messages that a rank has not answered.
func (m *Migrator) PeerUp(to wire.Rank) {
	for _, x := range m.sorted() {
		if x.To == to && x.phase == Offered {
			x.offer()
		}
	}
	for _, row := range m.Subtrees.Sorted() {
		switch {
		case row.Rank != to:
		case row.Is(record.Importing) && !row.Installing:
			m.accept(row)
			m.send(to, &wire.ExportAsk{Ino: row.Ino, Attempt: row.Attempt})
		case row.Is(record.Exported):
			m.announce(row)
			if len(row.List) > 0 {
				m.Peers.Send(to, 0, &wire.GiveBack{Ino: row.Ino})
			}
		}
	}
}

// unresolved lists the ranks that must be asked about a migration after a replay (XP5).
func (m *Migrator) unresolved() (ranks []wire.Rank) {
	for _, row := range m.Subtrees.Sorted() {
		open := row.Is(record.Importing) || row.Is(record.Exported) && !row.Named
		if open && !slices.Contains(ranks, row.Rank) {
			ranks = append(ranks, row.Rank)
		}
	}
	return ranks
}

// RanksStopped stands in for the lost answers of stopped ranks. A rank stops only after it has
// learned the outcome of its imports, and its committed exports were acknowledged.
func (m *Migrator) RanksStopped() {
	for _, row := range m.Subtrees.Sorted() {
		switch {
		case !m.Env.Stopped(row.Rank):
		case row.Is(record.Exported):
			m.Handle(row.Rank, &wire.ImportEnded{Ino: row.Ino, Attempt: row.Attempt})
		case row.Is(record.Importing):
			m.Handle(row.Rank, &wire.ExportEnd{Ino: row.Ino, Attempt: row.Attempt})
		}
	}
}

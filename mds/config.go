package mds

import (
	"cmp"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/recovery"
	"github.com/capstan-fs/capstan/wire"
)

// Config is what a rank is told at its start.
type Config struct {
	Rank         wire.Rank
	Instance     wire.Instance
	Incarnation  journal.Incarnation // higher than any holder's before: the FSMap epoch of the assignment
	MetaPool     uint32
	DataPool     uint32
	ObjectSize   uint32     // of new files
	InlineMax    uint32     // new files up to this size may be inline, after the event Upgraded; 0: none
	MixedFormats bool       // some rank may not read CurrentFormat, until the event Upgraded
	Create       bool       // nothing exists yet: make the journal and the root
	InoRanges    []uint64   // ranges of 2^40 numbers that this rank owns; the first is used
	Barrier      wire.Epoch // OSDMap epoch of all object operations at the start
	Epoch        wire.Epoch // FSMap epoch of the assignment: upper half of tickets (4.13)
	QuietUntil   int64      // nothing is answered before (rule LS); monotonic ns

	Rejected clustermap.Rejection // what the sessions in the journal may cache of a copy that a revival has discarded

	ValidityNs, RevokeNs int64 // V, R (4.7); 0: 15 s, 10 s
	GraceNs              int64 // G, how long a rank that was replaced may go on answering (LS); 0: 3 s
	NestLagNs            int64 // how long a directory above may count what was; 0: 1 s
	LingerNs             int64 // how long an update that was answered early may wait for others to share its journal write; 0: not at all
	SafeRideNs           int64 // how long a watermark may wait for a reply to ride on; 0: not at all
	RecoveryNs           int64 // the recovery budget, which limits the journal and the number of caps; 0: 5 s

	Balance  bool  // directories go to ranks with less to do (internal/rebalance); else it is only said what would
	FreezeNs int64 // how long a directory may stand still that the rank hands over by itself; 0: as long as it takes

	BalanceNames int     // … and names of one directory to several, when so many clients change them; 0: never
	BalanceNs    int64   // how often load is reported, and in what time it halves; 0: 10 s
	BalanceGain  float64 // how much less busy the busiest rank must become for it; 0: 0.2
	BalanceLoad  float64 // how busy it must be; 0: 0.25

	CacheBytes int64 // what the cache may take of the heap (internal/cache); 0: 256 MiB
	// RootSnapshotsOnly keeps other users from taking snapshots.
	RootSnapshotsOnly bool

	MaxCaps      int // caps of one session beyond which it is asked to trim; 0: 1 000 000
	MaxFileLocks int // file locks held and awaited by one client; beyond it ENOLCK; 0: 100 000
	GrantBatch   int // idle caps granted at a time after a failover, and unused ranges removed at a time; 0: 1000
	SegmentBytes int // 0: 2 MiB, or a 24th of the journal that RecoveryNs allows
	ExportNames  int // names below a directory that goes to another rank at once; 0: 20 000
	DirSplit     int // names beyond which a directory, or a fragment of one, is divided; 0: 10 000
	DirMerge     int // … and names per fragment below which two become one; 0: DirSplit / 64
	MaxSegments  int // 0: 8
	LogLevel     LogLevel
	Wrong        wrong.Set // seeded bugs, for scoring test suites
	Faults       Fault     // rules that are switched off (tests)
	Check        bool      // walk all invariants after every step (tests)
	FlushOnly    bool      // bring the journal into the objects and stop
	InoFloor     wire.Ino  // with FlushOnly: no number below is given out any more
}

func (c *Config) fill() {
	c.ValidityNs = cmp.Or(c.ValidityNs, 15e9)
	c.RevokeNs = cmp.Or(c.RevokeNs, 10e9)
	c.GraceNs = cmp.Or(c.GraceNs, 3e9)
	c.NestLagNs = cmp.Or(c.NestLagNs, 1e9)
	c.BalanceNs = cmp.Or(c.BalanceNs, 10e9)
	c.ObjectSize = cmp.Or(c.ObjectSize, 4<<20)
	c.CacheBytes = cmp.Or(c.CacheBytes, 256<<20)
	c.MaxCaps = cmp.Or(c.MaxCaps, 1_000_000)
	c.MaxFileLocks = cmp.Or(c.MaxFileLocks, 100_000)
	c.RecoveryNs = cmp.Or(c.RecoveryNs, 5e9)
	c.GrantBatch = cmp.Or(c.GrantBatch, 1000)
	c.SegmentBytes = cmp.Or(c.SegmentBytes, int(min(2<<20, c.budget().JournalBytes()/24)))
	c.ExportNames = cmp.Or(c.ExportNames, 20_000)
	c.DirSplit = cmp.Or(c.DirSplit, 10_000)
	c.DirMerge = cmp.Or(c.DirMerge, c.DirSplit/64)
	c.MaxSegments = cmp.Or(c.MaxSegments, 8)
}

func (c *Config) budget() recovery.Budget { return recovery.Budget(c.RecoveryNs) }

package audit

import (
	"fmt"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// The backlog is stored after lingerNs, or when it has batchBytes.
	lingerNs   = 1e9
	batchBytes = 64 << 10
	retryNs    = 5e9
	stalledNs  = 30e9

	maxBacklogBytes = 8 << 20
	maxLogBytes     = 1 << 30
	minChunkBytes   = 128 << 10
	minChunks       = 2
)

// Journal is what a Log needs of the rank's journal.
type Journal interface {
	End() journal.Pos
	Durable() journal.Pos
	WhenDurable(journal.Pos, func())
	Full() bool
	Draining() bool
	ExpireSoon()
}

// Log moves records from the backlog to the objects, one round at a time. A round writes the last
// chunk, removes the first if there are too many, and then writes the head. After a crash it is repeated.
type Log struct {
	backlog
	env     *env.Env
	journal Journal
	store   objio.Store
	pool    uint32

	head    *auditlog.Head // nil: it has not been read, or nothing is audited
	began   int64          // the round in progress; 0: there is none
	due     timer.Timer
	failure error // of the last round
	dropped uint64

	smallest smallestOSD
}

// NewLog returns that of a rank.
func NewLog(e *env.Env, j Journal, store objio.Store, pool uint32) *Log {
	return &Log{env: e, journal: j, store: store, pool: pool}
}

// add numbers a record and returns its row for the next journal entry. If the backlog is full, the row
// has only the number.
func (l *Log) add(r auditlog.Record) record.Transaction {
	if !r.Uncertain {
		l.count++
	}
	r.Count = l.count
	r.Position = uint64(l.journal.End())
	limit := uint64(maxBacklogBytes)
	if l.journal.Full() { // the segment heads must fit into the OSDs' reserve
		limit = min(limit, max(l.maxBytes()/4, minChunks*minChunkBytes))
	}
	if uint64(len(l.encoded)) >= limit {
		l.dropped++
		return l.row(nil)
	}
	return l.row(l.backlog.add(&r))
}

// maxBytes lets the logs of all ranks take 1 % of the smallest OSD.
func (l *Log) maxBytes() uint64 {
	if l.env.OSDMap == nil || l.env.FSMap == nil {
		return maxLogBytes
	}
	return min(maxLogBytes, l.smallest.of(l.env.OSDMap)/100/uint64(max(l.env.FSMap.MaxRanks, 1)))
}

// smallestOSD searches each map once, since a full cluster asks for every record.
type smallestOSD struct {
	searched *clustermap.OSDMap
	bytes    uint64
}

func (s *smallestOSD) of(m *clustermap.OSDMap) uint64 {
	if s.searched == m {
		return s.bytes
	}
	*s = smallestOSD{searched: m, bytes: math.MaxUint64}
	for _, osd := range m.OSDs {
		if osd.In && osd.Total > 0 {
			s.bytes = min(s.bytes, osd.Total)
		}
	}
	return s.bytes
}

// shape returns the size at which a chunk is complete, and how many may exist.
func (l *Log) shape() (chunkBytes, chunks uint64) {
	limit := l.maxBytes()
	chunkBytes = min(max(limit/16, minChunkBytes), auditlog.MaxChunkBytes)
	chunks = limit / chunkBytes
	if l.journal.Full() { // beyond an eighth of its size, it grows no further
		chunks = min(chunks, max(l.head.Last-l.head.First+1, chunks/8))
	}
	return chunkBytes, max(chunks, minChunks)
}

// Unstored returns the durable part of the backlog.
func (l *Log) Unstored() auditlog.Backlog {
	n, size := l.prefix(func(x item, _ int) bool { return x.position < uint64(l.journal.Durable()) })
	unstored := auditlog.Backlog{Count: l.count, Records: slices.Clone(l.encoded[:size])}
	for _, x := range l.items[n:] {
		if !x.uncertain {
			unstored.Count--
		}
	}
	return unstored
}

// Status returns the present one.
func (l *Log) Status() auditlog.Status {
	s := auditlog.Status{Count: l.count, BacklogBytes: len(l.encoded), Dropped: l.dropped}
	if l.failure != nil {
		s.Problem = l.failure.Error()
	} else if l.began != 0 && l.env.Now-l.began > stalledNs {
		s.Problem = fmt.Sprintf("the OSDs have not answered for %d s", (l.env.Now-l.began)/1e9)
	}
	return s
}

// Busy reports whether a rank that stops should wait for the log.
func (l *Log) Busy() bool { return len(l.items) > 0 && l.failure == nil }

// Run is called at the end of each step, once the journal is writable.
func (l *Log) Run() {
	if len(l.items) == 0 || l.began != 0 {
		return
	}
	if l.due.At() == 0 {
		l.env.Timers.Set(&l.due, l.env.Now+lingerNs)
	}
	urgent := l.failure == nil && (len(l.encoded) >= batchBytes || l.journal.Draining())
	if !urgent && !l.due.Due(l.env.Now) {
		return
	}
	l.env.Timers.Stop(&l.due)
	l.began = max(l.env.Now, 1)
	if l.head == nil {
		l.checkInUse()
	} else {
		l.append()
	}
}

func (l *Log) endRound(failure error) {
	if failure != nil {
		l.env.Warnf("audit log: %v", failure)
		l.env.Timers.Set(&l.due, l.env.Now+retryNs)
	}
	l.began = 0
	l.failure = failure
	if l.journal.Draining() {
		l.journal.ExpireSoon()
	}
}

// do ends the round if the operations fail. then gets nil for an absent object.
func (l *Log) do(object string, ops []wire.ObjOp, then func([]wire.ObjResult)) {
	l.store.Do(0, wire.ObjectID{Pool: l.pool, Name: object}, ops, func(errno uint32, results []wire.ObjResult) {
		switch errno {
		case 0:
			then(results)
		case objio.NotFound:
			then(nil)
		default:
			l.endRound(fmt.Errorf("%v of the object %s: errno %d", ops[0].Kind, object, errno))
		}
	})
}

// checkInUse discards uncertain records in a file system that has never been audited.
func (l *Log) checkInUse() {
	if !l.allUncertain() {
		l.readHead()
		return
	}
	n, size := len(l.items), len(l.encoded)
	l.do(auditlog.Marker, []wire.ObjOp{{Kind: wire.ObjStat}}, func(found []wire.ObjResult) {
		if found != nil {
			l.readHead()
			return
		}
		l.remove(n, size)
		l.endRound(nil)
	})
}

func (l *Log) readHead() {
	object := auditlog.HeadObject(l.env.Rank)
	l.do(object, []wire.ObjOp{{Kind: wire.ObjRead, Len: auditlog.MaxHeadBytes}}, func(found []wire.ObjResult) {
		var head auditlog.Head
		if len(found) > 0 {
			if err := wire.Unmarshal(found[0].Data, &head); err != nil {
				l.endRound(fmt.Errorf("the object %s: %w", object, err))
				return
			}
		}
		l.head = &head
		l.remove(l.prefix(func(x item, _ int) bool { return x.replayed && x.position <= head.Position }))
		l.append()
	})
}

func (l *Log) append() {
	next := *l.head
	chunkBytes, chunks := l.shape()
	n, size := l.prefix(func(_ item, before int) bool { return before == 0 || next.Length+uint64(before) < chunkBytes })
	if n == 0 {
		l.endRound(nil)
		return
	}
	object := auditlog.ChunkObject(l.env.Rank, next.Last)
	ops := []wire.ObjOp{
		{Kind: wire.ObjTruncate, Off: next.Length},
		{Kind: wire.ObjWrite, Off: next.Length, Data: l.encoded[:size:size], DataLen: uint32(size)},
	}
	next.Position = l.items[n-1].position
	if next.Length += uint64(size); next.Length >= chunkBytes {
		next.Last++
		next.Length = 0
	}
	l.journal.WhenDurable(journal.Pos(next.Position+1), func() {
		l.do(object, ops, func([]wire.ObjResult) { l.commit(next, chunks, n, size) })
	})
}

// commit removes the chunks beyond the limit, and then lets the head cover n more records.
func (l *Log) commit(next auditlog.Head, chunks uint64, n, size int) {
	if next.Last-next.First >= chunks {
		l.do(auditlog.ChunkObject(l.env.Rank, next.First), []wire.ObjOp{{Kind: wire.ObjRemove}}, func([]wire.ObjResult) {
			next.First++
			l.commit(next, chunks, n, size)
		})
		return
	}
	encoded, _ := wire.Append(nil, &next) // it never fails
	write := []wire.ObjOp{{Kind: wire.ObjWriteFull, Data: encoded, DataLen: uint32(len(encoded))}}
	l.do(auditlog.HeadObject(l.env.Rank), write, func([]wire.ObjResult) {
		l.head = &next
		l.remove(n, size)
		l.endRound(nil)
	})
}

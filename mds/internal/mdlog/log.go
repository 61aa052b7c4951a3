// Package mdlog keeps a rank's journal in objects. It replays it (replay.go), groups entries into
// writes (log.go) and expires old segments (expire.go). Entries are opaque to it.
//
//	Start()                          Durable()       End()
//	│ head, entries │ head, entries  │  in flight, queued │
//	└─── segment ───┴────────────── segment ──────────────┘
//
// A segment's head holds all state that is not in dirfrag objects, so replay may begin at any head.
package mdlog

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/rankjournal"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Config is fixed for the life of a Log.
type Config struct {
	Rank          wire.Rank
	Pool          uint32
	Incarnation   journal.Incarnation // the least that this writer may use
	Limits        Limits              // unless space is low
	MaxBytes      uint64              // the longest journal within the recovery budget; 0: no limit
	Create        bool                // a missing journal is an empty one
	Revived       bool                // frames of a rejected copy may lie behind the end
	SlowNs        int64               // a commit that takes longer counts as lag
	MaxLagGraceNs int64               // the longest that lag counts after its end
}

// Host is what a Log needs from its rank.
type Host interface {
	// Write starts a journal write, which Log.Written completes.
	Write(off journal.Pos, b []byte)
	// OldestDirty returns the start of the oldest entry whose changes the objects lack.
	OldestDirty() (pos journal.Pos, dirty bool)
	// FlushBefore starts to write back changes from before pos, and calls Log.Expire afterwards.
	FlushBefore(pos journal.Pos)
	// FlushAll does so for all changes, and reports whether there were any.
	FlushAll() bool
	// Expired says that no replay will read entries before pos.
	Expired(pos journal.Pos)
}

// Log is the journal of one rank. Replay opens it for writing.
type Log struct {
	Space
	cfg   Config
	host  Host
	store objio.Store

	reader     *reader             // during replay
	w          *journal.Writer     // after replay
	previous   journal.Incarnation // the last one that has opened the journal before
	firstWrite journal.Pos         // where this incarnation began
	durable    journal.Pos
	waiters    []waiter

	sent               journal.Pos // end of what the host was asked to write
	sentAt             int64
	urgent, prevUrgent journal.Pos // ends of the last two entries whose authors may be waiting
	soon, deferred     journal.Pos // ends of the last entries that linger for the short and the long time
	linger             timer.Timer

	probe    journal.Pos // the end of the journal at probedAt
	probedAt int64
	lagUntil int64 // when a probe was last overdue, plus a grace period

	expiry
}

// entryWork is what an entry counts as: it costs as much as that many items.
const entryWork = 4

type waiter struct {
	pos journal.Pos
	fn  func()
}

// Init prepares the zero Log. The store may depend on l.Durable.
func (l *Log) Init(cfg Config, e *env.Env, host Host, store objio.Store) {
	*l = Log{Space: Space{env: e, Normal: cfg.Limits}, cfg: cfg, host: host, store: store}
}

func (l *Log) location() rankjournal.Location {
	return rankjournal.Location{Pool: l.cfg.Pool, Rank: l.cfg.Rank}
}

func (l *Log) writeHeader(h journal.Header, then func()) {
	b := h.Encode()
	ops := []wire.ObjOp{{Kind: wire.ObjWriteFull, Data: b, DataLen: uint32(len(b))}}
	l.store.Do(0, l.location().HeaderObject(), ops, func(e uint32, _ []wire.ObjResult) {
		if e != 0 {
			l.env.Fail(fmt.Errorf("mds: write journal header: errno %d", e))
			return
		}
		then()
	})
}

// Writable reports whether replay has ended.
func (l *Log) Writable() bool { return l.w != nil }

// End returns the end of the last entry of a writable log.
func (l *Log) End() journal.Pos { return l.w.End() }

// Durable returns how far the journal is durable.
func (l *Log) Durable() journal.Pos { return l.durable }

// InFlight counts the unanswered writes.
func (l *Log) InFlight() int { return l.w.InFlight() }

// LastWrite returns when the latest write began.
func (l *Log) LastWrite() int64 { return l.sentAt }

// Begin returns a buffer to which the caller appends one entry for Commit.
func (l *Log) Begin() []byte { return l.w.Begin() }

// Commit queues the entry and returns its end. An urgent entry does not linger.
func (l *Log) Commit(b []byte, urgent bool) journal.Pos {
	pos := l.w.CommitSplit(b)
	l.env.Counts.Entries++
	l.env.Work(entryWork)
	if urgent {
		l.prevUrgent, l.urgent = l.urgent, pos
	}
	return pos
}

// RepliedEarly says that the author of the entry at pos does not wait for it yet.
func (l *Log) RepliedEarly(pos journal.Pos) { l.relax(pos, &l.soon) }

// Defer is RepliedEarly for an author that will have Hurry called when it begins to wait. The entry
// lingers deferFactor times as long.
func (l *Log) Defer(pos journal.Pos) { l.relax(pos, &l.deferred) }

const deferFactor = 10

// Deferring reports whether the queued entries linger for the long time.
func (l *Log) Deferring() bool { return l.deferred > l.sent && l.soon <= l.sent }

func (l *Log) relax(pos journal.Pos, class *journal.Pos) {
	if l.urgent == pos {
		l.urgent, *class = l.prevUrgent, pos
	}
}

// Hurry makes all queued entries urgent.
func (l *Log) Hurry() {
	if l.w != nil {
		l.urgent, l.prevUrgent = l.End(), l.End()
	}
}

// Pump writes the queued entries. If an effect waits for them, it does so even beside a write in
// flight. Otherwise they go as one group when that write ends (ES7), and if none is urgent, no
// sooner than lingerNs after it began. A write of any size costs every OSD a commit, so without
// lingering each create of a single client on a fast disk would pay for its own.
func (l *Log) Pump(lingerNs int64, awaited bool) {
	if l.w == nil {
		return
	}
	if l.Deferring() {
		lingerNs *= deferFactor
	}
	for awaited || len(l.waiters) > 0 || l.InFlight() == 0 && (l.urgent > l.sent || l.env.Now-l.sentAt >= lingerNs) {
		off, b, ok := l.w.Next()
		if !ok {
			break
		}
		l.host.Write(off, b)
		l.sentAt, l.sent = l.env.Now, l.End()
	}
	if l.End() > l.sent && l.InFlight() == 0 {
		l.env.Timers.Set(&l.linger, l.sentAt+lingerNs)
	} else {
		l.env.Timers.Stop(&l.linger)
	}
	l.watchLag()
}

// Written completes the write at off. If more is durable, it calls release and then the waiters.
func (l *Log) Written(off journal.Pos, lowSpace bool, release func()) {
	l.noteSpace(lowSpace)
	durable := l.w.Done(off)
	if durable <= l.durable {
		return
	}
	l.watchLag()
	l.durable = durable
	release()
	l.env.Work(len(l.waiters))
	var due []waiter
	l.waiters = slices.DeleteFunc(l.waiters, func(w waiter) bool {
		if w.pos <= durable {
			due = append(due, w)
		}
		return w.pos <= durable
	})
	for _, w := range due {
		w.fn()
	}
	if l.Draining() {
		l.ExpireSoon() // with nothing dirty, no flush would prompt it
	}
}

// WhenDurable runs fn as soon as the journal is durable up to pos, which may be at once.
func (l *Log) WhenDurable(pos journal.Pos, fn func()) {
	if pos <= l.durable {
		fn()
		return
	}
	l.waiters = append(l.waiters, waiter{pos, fn})
}

// Lagged reports whether commits were slow at any time since the given one.
func (l *Log) Lagged(since int64) bool {
	l.watchLag()
	return l.lagUntil >= since
}

func (l *Log) watchLag() {
	switch now := l.env.Now; {
	case l.w == nil:
	case l.probe <= l.durable:
		l.probe, l.probedAt = l.End(), now
	case now-l.probedAt > l.cfg.SlowNs:
		// After an outage the PGs of file data may recover later than those of the journal.
		l.lagUntil = max(l.lagUntil, now+min(now-l.probedAt, l.cfg.MaxLagGraceNs))
	}
}

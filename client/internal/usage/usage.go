// Package usage counts a client's I/O by user, job and directory for `capstan top`, on the files of each
// rank and while that rank asks for it.
package usage

import (
	"cmp"
	"slices"
	"time"

	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxDirs is how many rows of a report may be for single directories. Beyond them, each user gets
	// one row for the common ancestor of the rest.
	maxDirs = 16
	// maxDepth bounds walks along parent hints, which may be old and form a cycle.
	maxDepth = 64
)

// Meters has one for each rank.
type Meters struct {
	Inodes *inode.Table
	ranks  [wire.MaxRanks]*meter // replaced by an exclusive operation

	until atomic.Int64 // the latest of theirs
}

// Actor is whom to charge.
type Actor struct {
	UID, PID uint32
	Job      string
}

// ActorOf returns the caller of an operation.
func ActorOf(o *op.Op) Actor { return Actor{o.UID, o.PID, o.Job} }

// Counting reports whether any rank is asking. It needs no operation.
func (ms *Meters) Counting() bool {
	until := ms.until.Load()
	return until != 0 && ms.Inodes.Env.Now() <= until
}

type meter struct {
	since, until int64
	mu           lock.Component
	rows         []wire.UsageRow
}

// OnAsk reports what was counted, and counts anew. It needs an exclusive operation.
func (ms *Meters) OnAsk(s *session.Session, ask *wire.UsageAsk) {
	env := ms.Inodes.Env
	now := env.Now()
	if m := ms.ranks[s.Rank]; m != nil && now <= m.until && !ask.First && s.IsOpen() {
		for _, w := range env.Waits.All() {
			if in := ms.Inodes.Get(w.Why.Ino); w.Why.Kind == op.ForCaps && in != nil && in.At == s {
				ms.Waited(in, Actor{w.UID, w.PID, w.Job}, now-int64(time.Since(w.Since)), 0)
			}
		}
		if len(m.rows) > 0 {
			s.Send(&wire.UsageReport{Rows: m.rows})
		}
	}
	ms.ranks[s.Rank] = &meter{since: now, until: now + int64(ask.ForMs)*int64(time.Millisecond)}
	ms.until.Store(max(ms.until.Load(), ms.ranks[s.Rank].until))
}

// Waited counts the time since began, or since the last report, as a wait for caps. n is 1 for a new wait.
func (ms *Meters) Waited(in *inode.Inode, who Actor, began int64, n uint64) {
	ms.count(in, who, func(m *meter, row *wire.UsageRow) {
		row.WaitNs += uint64(max(0, ms.Inodes.Env.Now()-max(began, m.since)))
		row.Waits += n
	})
}

// Moved counts one read or write.
func (ms *Meters) Moved(in *inode.Inode, who Actor, read, written int) {
	ms.count(in, who, func(_ *meter, row *wire.UsageRow) {
		row.IOs, row.ReadBytes, row.WriteBytes = row.IOs+1, row.ReadBytes+uint64(read), row.WriteBytes+uint64(written)
	})
}

func (ms *Meters) count(in *inode.Inode, who Actor, add func(*meter, *wire.UsageRow)) {
	m := ms.ranks[in.At.Rank]
	if m == nil || ms.Inodes.Env.Now() > m.until {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	row := ms.row(m, in, who)
	row.PID = cmp.Or(who.PID, row.PID)
	add(m, row)
}

func (ms *Meters) row(m *meter, in *inode.Inode, who Actor) *wire.UsageRow {
	dir := in.Location().Parent
	for i := range m.rows {
		if row := &m.rows[i]; row.UID == who.UID && row.Job == who.Job && (row.Dir == dir || i >= maxDirs) {
			return ms.widen(row, dir)
		}
	}
	if len(m.rows) == wire.MaxUsageRows-1 {
		who = Actor{UID: wire.Nobody} // the last row is for all further users and jobs
	}
	if len(m.rows) < wire.MaxUsageRows {
		m.rows = append(m.rows, wire.UsageRow{UID: who.UID, Job: who.Job, Dir: dir, File: in.Ino})
	}
	return ms.widen(&m.rows[len(m.rows)-1], dir)
}

// widen moves a row up to the nearest directory that also holds dir.
func (ms *Meters) widen(row *wire.UsageRow, dir wire.Ino) *wire.UsageRow {
	if row.Dir == dir {
		return row
	}
	var a, b [maxDepth]wire.Ino
	above, candidates := ms.ancestors(a[:0], dir), ms.ancestors(b[:0], row.Dir)
	row.Dir, row.Below = ms.Inodes.Root.Ino, true
	if i := slices.IndexFunc(candidates, func(ino wire.Ino) bool { return slices.Contains(above, ino) }); i >= 0 {
		row.Dir = candidates[i]
	}
	return row
}

// ancestors fills list, up to its capacity, with dir and the cached directories above it.
func (ms *Meters) ancestors(list []wire.Ino, dir wire.Ino) []wire.Ino {
	for in := ms.Inodes.Get(dir); in != nil && len(list) < cap(list); in = in.Parent() {
		list = append(list, in.Ino)
	}
	return list
}

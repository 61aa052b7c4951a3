package migrate

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/timer"
)

// MaxFreezeNs ends a freeze that has no budget, which then starts over. What it waits for may be
// waiting for it, through other ranks.
const MaxFreezeNs = 10e9

// sorted lists the exports by their roots. The list stays the same when exports begin or end.
func (m *Migrator) sorted() []*export {
	if m.byRoot == nil && len(m.exports) > 0 {
		order := func(a, b *export) int { return cmp.Compare(a.Root.Ino(), b.Root.Ino()) }
		m.byRoot = slices.SortedFunc(maps.Values(m.exports), order)
	}
	return m.byRoot
}

// Run continues the exports that can go on, cancels those whose request has ended, and reports the
// moves that have ended.
func (m *Migrator) Run() {
	if len(m.exports)+len(m.exported)+len(m.callbacks) == 0 {
		return
	}
	passed := func(deadline int64) bool { return deadline != 0 && deadline <= m.Env.Now }
	for _, x := range m.sorted() {
		if passed(x.lockDeadline()) {
			x.phase, x.refusal = Answered, errno.EBUSY
		}
		x.late = x.late || passed(x.freezeDeadline())
		overdue := x.phase < Draining && passed(x.options.Deadline)
		if x.q.Alive() && (x.late || overdue || x.canAdvance() || !m.mayImport(x.Root, x.To) && x.To != m.Env.Rank) {
			x.q.Requeue()
		}
	}
	m.Settle()
	for _, x := range m.sorted() {
		if !x.q.Alive() {
			x.cancel()
		}
	}
	m.Settle()
	for _, in := range m.exported {
		m.Cache.Forget(in)
	}
	m.exported = nil
	m.callbacks.Wake()
	m.Settle()
}

func (x *export) canAdvance() bool {
	switch x.phase {
	case Recalling:
		return x.Env.Now >= x.deadline() || x.recallIdle()
	case Flushing:
		return x.trimDue || x.Env.Now >= x.deadline() || x.trimmed() && x.nestedSettled()
	case Draining:
		return x.drained()
	case Trimming:
		return x.trimmed()
	}
	return x.phase == Ready || x.phase == Answered
}

// ArmTimers sets the deadlines at the end of a step.
func (m *Migrator) ArmTimers() {
	for _, x := range m.sorted() {
		at := x.deadline()
		if x.phase < Draining && x.options.Deadline > m.Env.Now {
			at = timer.Earliest(at, x.options.Deadline)
		}
		m.Env.Timers.Set(&x.timer, at)
	}
	if len(m.callbacks) > 0 {
		m.Env.StepSoon()
	}
}

func (x *export) deadline() int64 {
	switch x.phase {
	case Recalling:
		return x.precopy.deadline(x.Env.Now)
	case Flushing:
		return x.precopy.lastAnswer + 2*precopyTimeoutNs
	}
	return timer.Earliest(x.lockDeadline(), x.freezeDeadline())
}

// lockDeadline limits the wait for clients to declare their file locks to the importer; 0: none.
func (x *export) lockDeadline() int64 {
	if x.phase != Offered || len(x.lockClients) == 0 {
		return 0
	}
	return x.offeredAt + x.Sessions.Times.Revoke
}

func (x *export) hasBudget() bool { return !x.options.Patient && x.Config.FreezeNs != 0 }

// slownessOf returns the factor by which a rank stretches the budget, given its time for a request. A
// rank that is short of CPU needs a move most, and would never finish one.
func slownessOf(requestNs int64) float64 {
	const usualNs, most = 400e3, 8
	return min(max(float64(requestNs)/usualNs, 1), most)
}

// freezeDeadline returns when the freeze must end; 0: never. At a busy rank, the answers to revokes
// wait in its queue, perhaps twice. That does not count, since all other requests wait as long.
func (x *export) freezeDeadline() int64 {
	switch {
	case !x.Root.Frozen:
		return 0
	case x.hasBudget():
		return x.frozenAt + int64(x.slowness*float64(x.Config.FreezeNs)) + 2*x.queueNs
	case x.phase == Answered || x.lockDeadline() != 0:
		return 0
	}
	return x.frozenAt + MaxFreezeNs
}

// Trim starts the journal trims that exports have asked for in this step. Recursive statistics are
// propagated first, because that changes records in the subtree.
func (m *Migrator) Trim() {
	m.trimmedAt = 0
	for _, x := range m.sorted() {
		if !x.trimDue && (x.phase == Flushing || x.phase == Trimming || x.phase == Recalling && x.Log.Start() < x.trimTo) {
			m.Log.ExpireSoon() // the new segment may be durable by now
		}
		if x.alone && x.phase == Trimming {
			m.Cache.Flush(x.Root.Dir()) // a snapshot may have held it back
		}
		if !x.trimDue || !x.q.Alive() {
			continue
		}
		x.trimDue = false
		if x.flushAlone() {
			m.Env.StepSoon() // there may be nothing to wait for
			continue
		}
		m.Stats.PropagateAll()
		switch {
		case x.phase <= Flushing:
			x.trimTo = m.trim()
		case len(m.Stats.Loading()) > 0:
			x.phase, x.busy, x.q.Reason = Draining, nil, "recursive statistics are being read"
		default:
			x.trimTo = m.Hooks.Trim()
		}
	}
}

// trim expires the whole journal, and returns its next start. The exports of one step share that.
func (m *Migrator) trim() journal.Pos {
	if m.Log.End() != m.trimmedAt {
		m.Host.NewSegment()
		m.trimmedAt = m.Log.End()
	}
	m.Log.ExpireBefore(m.Log.LastSegment())
	return m.Log.LastSegment()
}

func (x *export) trimmed() bool {
	return !x.trimDue && x.Log.Start() >= x.trimTo && (!x.alone || x.flushedAlone())
}

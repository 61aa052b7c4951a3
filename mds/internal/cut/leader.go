package cut

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/snapvisit"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// syncNs is how long a change of the table waits for the other ranks. One that misses it reads the
// table at the next round.
const syncNs = 1e9

// Leader changes the table, at rank 0. It does one thing at a time.
type Leader struct {
	Own *Participant
	// Grown gets the snapshots that a rank has reported to keep more than before.
	Grown func([]wire.SnapID)

	rows     []wire.Snapshot // of the last change
	wait     func()          // runs in each turn until it is replaced
	round    *wire.SnapRound
	waiting  []wire.Rank
	answers  []*wire.SnapAnswer
	failure  string
	deadline timer.Timer
	moved    bool
}

// Outcome is what became of one group of snapshots in a cut.
type Outcome struct {
	Rows   []wire.Snapshot // all live, or all deleted or being trimmed for the following reason
	Errno  errno.Code      // EAGAIN: another attempt may succeed
	Reason string
}

// Inactive names a rank that keeps a cut from beginning, or returns "".
func (l *Leader) Inactive() string {
	for _, n := range Ranks(l.Own.Env)[1:] {
		if !l.Own.Env.PeerActive(n) {
			return fmt.Sprintf("rank %d is not active", n)
		}
	}
	return ""
}

// Obstacle says why no cut can begin, or returns "". An older table would give out the ids of snapshots again.
// Older data would get into mirrors and backups, whose later rounds would see no change.
func (l *Leader) Obstacle() string {
	if osd, unconfirmed := l.Own.Env.AwaitedOSD(); unconfirmed {
		return fmt.Sprintf("osd.%d may have newer metadata (PG_UNCONFIRMED)", osd)
	}
	if osd, unconfirmed := l.Own.Env.AwaitedInAnyPool(); unconfirmed {
		return fmt.Sprintf("osd.%d may have newer data (PG_UNCONFIRMED)", osd)
	}
	return l.Inactive()
}

// Commit stores a change, and gives the active ranks a moment to learn it.
func (l *Leader) Commit(c snaptable.Change, done func()) {
	ranks := slices.DeleteFunc(Ranks(l.Own.Env), func(n wire.Rank) bool { return n != 0 && !l.Own.Env.PeerActive(n) })
	l.store(c, wire.SnapRound{Phase: wire.SnapSync, Ranks: ranks}, syncNs, done)
}

// Release reports whether all ranks and clients have stopped naming the snapshots that are being trimmed.
func (l *Leader) Release(done func(ok bool)) {
	l.ask(wire.SnapRound{Phase: wire.SnapRelease, Ranks: Ranks(l.Own.Env)}, prepareNs, func() { done(l.failure == "") })
}

// Visit has all ranks do visits, and returns the results that came in time. If a rank is too old for
// that, supported is false.
func (l *Leader) Visit(visits []wire.SnapVisit, done func(results []wire.SnapVisited, supported bool)) {
	round := wire.SnapRound{Phase: wire.SnapVisits, Ranks: Ranks(l.Own.Env), Visits: visits}
	l.ask(round, 2*snapvisit.PatienceNs, func() {
		var results []wire.SnapVisited
		supported := true
		for _, a := range l.answers {
			results = append(results, a.Visited...)
			supported = supported && a.Failure == ""
		}
		done(results, supported)
	})
}

func (l *Leader) store(c snaptable.Change, m wire.SnapRound, limitNs int64, done func()) {
	table := l.Own.Cover.Table
	l.Own.Object.Write(table.Header, c, func(err error) {
		if err != nil {
			l.Own.Env.Damaged(tableKey, err, func() { l.store(c, m, limitNs, done) })
			return
		}
		l.Own.Env.Damage.Clear(tableKey)
		for _, s := range c.Schedules {
			table.SetSchedule(s)
		}
		for _, clones := range c.Clones {
			table.SetClones(clones)
		}
		table.TermsFrom = cmp.Or(table.TermsFrom, c.TermsFrom)
		if len(c.Rows) == 0 { // the rest concerns no other rank
			done()
			return
		}
		l.rows, m.Version = c.Rows, table.Version+1
		l.ask(m, limitNs, done)
	})
}

// ask runs one round. done finds its outcome in l.answers and l.failure.
func (l *Leader) ask(m wire.SnapRound, limitNs int64, done func()) {
	p := l.Own
	m.Round, m.Version, m.Rows = p.Env.NewID(), max(m.Version, p.Cover.Table.Version), l.rows
	l.round, l.waiting, l.answers, l.failure, l.moved = &m, slices.Clone(m.Ranks), nil, "", true
	p.Env.Timers.Set(&l.deadline, p.Env.Now+limitNs)
	for _, n := range m.Ranks[1:] {
		l.PeerUp(n)
	}
	p.OnRound(&m)
	l.wait = func() {
		if p.answer != nil {
			l.OnAnswer(0, p.answer)
		}
		for _, n := range l.waiting {
			if l.deadline.Due(p.Env.Now) || n != 0 && !p.Env.PeerActive(n) {
				l.failure = cmp.Or(l.failure, fmt.Sprintf("rank %d has not answered in time", n))
			}
		}
		if len(l.waiting) == 0 || l.failure != "" {
			l.wait, l.waiting, l.moved = nil, nil, true
			p.Env.Timers.Stop(&l.deadline)
			done()
		}
	}
}

// PeerUp sends the round to a rank that has not answered it.
func (l *Leader) PeerUp(n wire.Rank) {
	if slices.Contains(l.waiting, n) && l.Own.Env.PeerActive(n) {
		l.Own.Peers.Send(n, 0, l.round)
	}
}

// OnAnswer takes the answer of a rank.
func (l *Leader) OnAnswer(from wire.Rank, m *wire.SnapAnswer) {
	if len(m.Grown) > 0 {
		l.Grown(m.Grown)
		m.Grown = nil // the answer of its own rank comes in every step
	}
	if i := slices.Index(l.waiting, from); i >= 0 && m.Round == l.round.Round {
		l.waiting, l.answers = slices.Delete(l.waiting, i, i+1), append(l.answers, m)
		if m.Failure != "" {
			l.failure = fmt.Sprintf("rank %d: %s", from, m.Failure)
		}
	}
}

// Run continues, and reports whether it has begun or ended a round.
func (l *Leader) Run() (moved bool) {
	if l.wait != nil {
		l.wait()
	}
	moved, l.moved = l.moved, false
	return moved
}

// Blockers says what the present round waits for.
func (l *Leader) Blockers() []waits.Blocker {
	if len(l.waiting) > 0 && l.waiting[0] != 0 {
		return waits.Rank(l.waiting[0], "to do its part of a snapshot")
	}
	return l.Own.Blockers()
}

// attempt is one cut.
type attempt struct {
	*Leader
	request  wire.SnapRound
	outcomes []Outcome
	roots    []wire.KV
	refused  bool // an older mount writes to one of the trees
	done     func([]Outcome)
}

// Cut makes one attempt to take snapshots, of which it needs root, name, nonce and terms. Those of a
// group succeed or fail together.
func (l *Leader) Cut(groups [][]wire.Snapshot, budgetNs int64, done func([]Outcome)) {
	first := l.Own.Cover.Table.Last + 1
	a := &attempt{Leader: l, done: done, request: wire.SnapRound{Phase: wire.SnapPrepare, Cut: first, Ranks: Ranks(l.Own.Env), BudgetNs: budgetNs}}
	var change snaptable.Change
	for _, group := range groups {
		rows := slices.Clone(group)
		for i := range rows {
			rows[i].ID, rows[i].State = first+wire.SnapID(len(change.Rows)+i), wire.SnapPending
		}
		change.Rows = append(change.Rows, rows...)
		a.outcomes = append(a.outcomes, Outcome{Rows: rows})
	}
	if l.Own.Cover.Table.TermsFrom == 0 {
		change.TermsFrom = first
	}
	l.store(change, a.request, prepareNs, a.then(a.lock))
}

// then returns a function that goes on unless the round has failed.
func (a *attempt) then(next func()) func() {
	return func() {
		if a.failure == "" && a.request.Phase != wire.SnapConfirm {
			a.readReports()
		}
		if a.failure != "" || !slices.ContainsFunc(a.outcomes, func(o Outcome) bool { return o.Errno == errno.OK }) {
			a.publish()
		} else {
			next()
		}
	}
}

func (a *attempt) readReports() {
	a.roots = nil
	if a.Own.freeze == nil {
		a.failure = "the tree could not be stored in time"
		return
	}
	reports, barrier := map[wire.Ino][]wire.SnapRootReport{}, wire.Epoch(0)
	for _, answer := range a.answers {
		barrier = max(barrier, answer.Barrier)
		for _, r := range answer.Roots {
			reports[r.Ino] = append(reports[r.Ino], r)
		}
	}
	for i := range a.outcomes {
		o := &a.outcomes[i]
		for k := range o.Rows {
			row := &o.Rows[k]
			row.Barrier, row.Created = barrier, a.Own.Env.Wall
			a.readRoot(o, row, reports[row.Root])
		}
	}
}

// readRoot completes one row of a group, or fails the group.
func (a *attempt) readRoot(o *Outcome, row *wire.Snapshot, reports []wire.SnapRootReport) {
	if len(reports) == 0 && o.Errno == errno.OK {
		o.Errno, o.Reason = errno.ESTALE, "no rank has the directory"
	}
	for _, r := range reports {
		if r.Refusal != "" {
			o.Errno, o.Reason = errno.EBUSY, r.Refusal
			a.refused, a.failure = true, "another snapshot of the same cut was refused"
		} else if r.Spoiled != "" && o.Errno == errno.OK {
			o.Errno, o.Reason = errno.EAGAIN, r.Spoiled
		} else if len(r.Dentry) > 0 {
			row.Path, row.Bytes, row.Files = r.Path, r.Bytes, r.Files
			a.roots = append(a.roots, wire.KV{Key: snaptable.RootKey(row.ID), Val: r.Dentry})
		}
	}
}

func (a *attempt) lock() {
	p, isnap := a.Own, &a.Own.freeze.isnap
	isnap.requestXlock()
	p.followLock()
	a.wait = func() {
		if p.freeze == nil {
			a.failure = "the writers did not pause in time"
			a.publish()
		} else if isnap.xlocked() {
			a.settle()
		}
	}
}

func (a *attempt) settle() {
	a.request.Phase = wire.SnapSettle
	a.ask(a.request, a.request.BudgetNs, a.then(func() {
		if slices.ContainsFunc(a.answers, func(m *wire.SnapAnswer) bool { return m.Worked }) {
			a.settle()
			return
		}
		p := a.Own
		p.freeze.isnap.leader.Release(p.Engine)
		p.Engine.Settle()
		p.followLock()
		a.request.Phase = wire.SnapConfirm
		a.ask(a.request, prepareNs, a.then(a.publish))
	}))
}

// publish ends the attempt. After a refusal no change may name its ids, or the older mount could not
// write any more. So the ranks thaw only when they know that these ids keep nothing.
func (a *attempt) publish() {
	c := snaptable.Change{Roots: a.roots}
	for i := range a.outcomes {
		o := &a.outcomes[i]
		if o.Errno == errno.OK && a.failure != "" {
			o.Errno, o.Reason = errno.EAGAIN, a.failure
		}
		state := wire.SnapDeleted
		if o.Errno == errno.OK {
			state = wire.SnapLive
		} else if a.refused {
			state = wire.SnapTrimming
		}
		for k := range o.Rows {
			o.Rows[k].State = state
		}
		c.Rows = append(c.Rows, o.Rows...)
	}
	a.wait, a.moved = nil, true
	if !a.refused {
		a.Own.thaw()
	}
	a.Commit(c, func() { a.done(a.outcomes) })
}

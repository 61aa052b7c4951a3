package cut

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/cover"
	"github.com/capstan-fs/capstan/mds/internal/damage"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/snapvisit"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// prepareNs limits the rounds in which nobody is frozen. It leaves time to evict a silent writer.
const prepareNs = 45e9

// Bugs are seeded by simulators, to show that their checks notice them.
type Bugs struct{ WritersGoOn, SubtreesUnmarked, StatsLag, LastChangesUnstored, NeverThawsAlone bool }

// Participant is a rank's part in the rounds of rank 0.
type Participant struct {
	*request.Pipeline
	Cover     *cover.Cover
	Object    snaptable.Object
	Peers     *output.Peers
	Ancestors *replica.Ancestors
	Stats     *rstat.Tracker
	Visitor   *snapvisit.Visitor
	// Exporting and Coordinating report whether the rank leads a change that spans ranks.
	Exporting, Coordinating func() bool
	Bugs                    Bugs

	round   *wire.SnapRound // the latest
	answer  *wire.SnapAnswer
	task    func() bool
	awaited *cache.Inode // whose caps the task has last waited for
	visited []wire.SnapVisited

	reading   bool
	afterRead func() // asked for during a read, which may be too old for it

	freeze   *freeze
	deadline timer.Timer
	held     wire.SnapID // the last cut for which the rank stayed frozen to the end
}

// Ranks lists those that may have metadata.
func Ranks(e *env.Env) []wire.Rank {
	list := []wire.Rank{0}
	for n := wire.Rank(1); e.FSMap != nil && n < wire.MaxRanks; n++ {
		if !e.Absent(n) && (e.FSMap.Ranks[n].Created || e.PeerActive(n)) {
			list = append(list, n)
		}
	}
	return list
}

var tableKey = damage.Key{Part: damage.Object, Name: snaptable.ObjectName}

// ReadTable brings the table up to date. Of the calls that come during a read, only the last is done.
func (p *Participant) ReadTable(done func()) {
	if p.reading {
		p.afterRead = done
		return
	}
	p.reading = true
	p.read(done)
}

func (p *Participant) read(done func()) {
	p.Object.Update(p.Cover.Table, func(err error) {
		if err != nil {
			p.Env.Damaged(tableKey, err, func() { p.read(done) })
			return
		}
		p.Env.Damage.Clear(tableKey)
		next := p.afterRead
		p.reading, p.afterRead = false, nil
		done()
		if next != nil {
			p.ReadTable(next)
		}
	})
}

// OnRound begins a round, and gives up any earlier one.
func (p *Participant) OnRound(m *wire.SnapRound) {
	if p.round != nil && m.Round <= p.round.Round {
		p.Resend()
		return
	}
	p.round, p.answer, p.task, p.awaited, p.visited = m, nil, nil, nil, nil
	table := p.Cover.Table
	if m.Phase == wire.SnapSync { // the outcome of a cut decides what changes name after its thaw
		p.applyRows(m)
	}
	if m.Phase != wire.SnapSettle {
		p.thaw()
	}
	// A rank that has read the ids from the object may have named them already.
	if m.Phase == wire.SnapPrepare && m.Cut > table.Last {
		table.Withheld = m.Cut
		p.Env.Timers.Set(&p.deadline, p.Env.Now+prepareNs)
	}
	p.applyRows(m)
	if m.Version <= table.Version {
		p.begin(m)
		return
	}
	p.ReadTable(func() {
		if p.round == m {
			p.begin(m)
		}
	})
}

func (p *Participant) applyRows(m *wire.SnapRound) {
	if table := p.Cover.Table; m.Version == table.Version+1 && len(m.Rows) > 0 { // a new rank 0 does not know the last change
		table.Apply(m.Rows)
	}
}

func (p *Participant) begin(m *wire.SnapRound) {
	work := sequence()
	switch f := p.freeze; {
	case m.Phase == wire.SnapSync, m.Phase == wire.SnapConfirm && p.held == m.Cut:
	case m.Phase == wire.SnapRelease:
		work = p.release()
	case m.Phase == wire.SnapVisits:
		poll := p.Visitor.Begin(m.Visits)
		work = func() (ended bool) {
			p.visited, ended = poll()
			return ended
		}
	case m.Phase == wire.SnapPrepare && p.Cover.Table.Withheld == m.Cut:
		work = p.newFreeze(m).prepare()
	case m.Phase == wire.SnapSettle && f != nil && f.first.ID == m.Cut:
		work = f.settle()
	default:
		p.reply("it has restarted, or could not stay frozen")
		return
	}
	p.task = sequence(until(work), until(func() bool {
		p.reply("")
		return true
	}))
}

func (p *Participant) newFreeze(m *wire.SnapRound) *freeze {
	f := &freeze{Participant: p, first: m.Rows[0], ranks: m.Ranks, budgetNs: m.BudgetNs, began: p.Env.Now,
		ids: map[wire.Ino]wire.SnapID{}, refusals: map[wire.Ino]string{}, spoiled: map[wire.Ino]string{},
		denied: map[wire.Ino]bool{}}
	for _, row := range m.Rows {
		f.ids[row.Root] = row.ID
	}
	f.isnap = Lock{engine: p.Engine, root: f.first.Root, send: func(to wire.Rank, msg locker.Msg) {
		p.Peers.Send(to, 0, &wire.SnapLock{Cut: f.first.ID, Msg: uint8(msg)})
	}}
	f.isnap.init(p.Env.Rank, m.Ranks)
	p.freeze, p.Cover.Freeze, p.Cache.Snapshots.HoldsFlush = f, f, f.holdsFlush
	return f
}

func (p *Participant) reply(failure string) {
	p.answer = &wire.SnapAnswer{Round: p.round.Round, Failure: failure, Barrier: p.Caps.Store.Barrier()}
	if p.round.Phase == wire.SnapVisits {
		p.answer.Visited, p.answer.Grown = p.visited, p.Cover.TakeGrown()
	}
	if p.freeze != nil && failure == "" {
		p.freeze.report(p.answer)
	}
	p.Resend()
}

// Resend repeats the last answer. The Leader reads that of its own rank.
func (p *Participant) Resend() {
	if p.answer != nil && p.Env.Rank != 0 {
		p.Peers.Send(0, 0, p.answer)
	}
}

// OnLock passes a message to isnap.
func (p *Participant) OnLock(from wire.Rank, m *wire.SnapLock) {
	if f := p.freeze; f != nil && f.first.ID == m.Cut {
		if err := p.Engine.Receive(f.isnap.lock(), from, locker.Msg(m.Msg)); err != nil {
			p.Env.Warnf("snapshot %d: %v", m.Cut, err)
		}
		p.followLock()
	}
}

// followLock freezes and thaws as isnap says. It must precede any update that the lock lets through.
func (p *Participant) followLock() {
	switch f := p.freeze; {
	case f.frozenAt == 0 && !f.isnap.open():
		f.frozenAt = max(p.Env.Now, 1)
		p.Env.Timers.Set(&p.deadline, p.Env.Now+f.budgetNs)
		p.task = sequence(f.drain, until(func() bool {
			f.isnap.writers.Release(p.Engine)
			return true
		}))
	case f.frozenAt != 0 && f.isnap.open():
		if f.sealed && !f.worked {
			p.held = f.first.ID
		}
		p.thaw()
	}
}

// thaw ends a cut, if there is one. Changes name its snapshots from here on, even if it has failed:
// the rank cannot know that.
func (p *Participant) thaw() {
	f := p.freeze
	p.freeze, p.task, p.Cover.Freeze, p.Cache.Snapshots.HoldsFlush, p.Cover.Table.Withheld = nil, nil, nil, nil, 0
	p.Env.Timers.Stop(&p.deadline)
	if f == nil {
		return
	}
	f.isnap.abandon()
	for _, in := range f.pinned {
		p.Cache.Unpin(in)
	}
	p.Env.Do(env.Each(slices.Sorted(maps.Keys(f.denied)), func(ino wire.Ino) {
		if in := p.Cache.Inode(ino); in != nil {
			p.Caps.Refresh(in)
		}
	}, nil))
	f.after.Wake()
	p.Log.ExpireSoon()
	p.Env.StepSoon()
}

// Run continues the task, and reports whether it had anything to do.
func (p *Participant) Run() bool {
	switch {
	case p.freeze != nil && (!p.Env.Active() || p.Log.Draining()), p.deadline.Due(p.Env.Now) && !p.Bugs.NeverThawsAlone: // SN8
		p.thaw()
		if p.answer == nil {
			p.reply("it took too long")
		}
	case p.task == nil:
		return false
	case p.task():
		p.task, p.awaited = nil, nil
	}
	return true
}

// AfterCut defers fn, and returns true, during a cut.
func (p *Participant) AfterCut(fn func()) bool {
	if p.freeze != nil {
		p.freeze.after.Wait(fn)
	}
	return p.freeze != nil
}

// Sealed reports whether the rank should not split or merge directories.
func (p *Participant) Sealed() bool { return p.freeze != nil && p.freeze.sealed }

// Overdue returns by how much the present freeze has exceeded its budget.
func (p *Participant) Overdue() int64 {
	if f := p.freeze; f != nil && f.frozenAt != 0 {
		return max(0, p.Env.Now-f.frozenAt-f.budgetNs)
	}
	return 0
}

// Locks returns isnap if a cut covers the inode.
func (p *Participant) Locks(in *cache.Inode) []*locker.Lock {
	if p.freeze == nil || !p.freeze.covers(in) {
		return nil
	}
	return []*locker.Lock{p.freeze.isnap.lock()}
}

// Blockers says what the rank's part of a cut waits for.
func (p *Participant) Blockers() (list []waits.Blocker) {
	if in := p.awaited; in != nil {
		list = p.Caps.Revokes.Owing(in, 0)
	}
	if len(list) == 0 {
		return waits.Rank(0, "to take a snapshot")
	}
	return list
}

// Holder explains the holds on isnap.
func (p *Participant) Holder(o locker.Owner, _ string) []waits.Blocker {
	if o != writersOwner && o != leaderOwner {
		return nil
	}
	return p.Blockers()
}

package snapadmin

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/snaptrim"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	settleNs   = 1e9 // from a write to its measurement, so that one sweep serves many
	pollNs     = 5e9 // between the rounds in which other ranks report their writes
	restFactor = 9   // passes that nobody waits for take a tenth of the time
)

// accountant charges what users' snapshots keep to the quotas above their roots. Only the OSDs know
// the amounts, so it measures a snapshot again after writes have named it.
type accountant struct {
	env     *env.Env
	table   *snaptable.Table
	sweeper *snaptrim.Sweeper
	survey  *surveyor

	kept  map[wire.SnapID]uint64 // as last measured
	grown map[wire.SnapID]bool   // since then
	freed map[wire.SnapID]bool   // trimmed, but still in the table

	stale     []staleRoot // whose charge may be wrong, oldest first
	isStale   map[wire.Ino]bool
	allStale  bool
	waiters   []*accountWaiter // at most one for each creation and trimmed row
	running   bool
	restUntil int64
	wakeUp    timer.Timer
	pollAt    timer.Timer
}

type staleRoot struct {
	root   wire.Ino
	holder snaptable.Holder
}

type accountWaiter struct {
	staleRoot
	done func(finding)
}

func newAccountant(m *Manager) *accountant {
	return &accountant{env: m.Env, table: m.Table, sweeper: m.Sweeper, survey: m.survey, allStale: true,
		kept: map[wire.SnapID]uint64{}, grown: map[wire.SnapID]bool{}, freed: map[wire.SnapID]bool{},
		isStale: map[wire.Ino]bool{}}
}

func isCharged(row *wire.Snapshot) bool { return row.State > wire.SnapPending && !row.Taker().IsRoot() }

func staleRootOf(row *wire.Snapshot) staleRoot {
	return staleRoot{row.Root, snaptable.HolderOf(row.Taker())}
}

func (a *accountant) noteGrown(ids []wire.SnapID) {
	for _, id := range ids {
		if row := a.table.Get(id); row != nil && !row.Taker().IsRoot() {
			a.grown[id] = true
			a.markStale(staleRootOf(row))
		}
	}
}

func (a *accountant) markStale(s staleRoot) {
	if len(a.stale) == 0 {
		a.restUntil = max(a.restUntil, a.env.Now+settleNs)
	}
	if !a.isStale[s.root] {
		a.isStale[s.root] = true
		a.stale = append(a.stale, s)
	}
}

// admit finds out whether the quotas above the root of a new snapshot are exceeded. Overwrites spend no
// allowance, so this is what stops a user who overwrites the same file after each snapshot.
func (a *accountant) admit(row *wire.Snapshot, done func(finding)) {
	a.survey.one(wire.SnapVisit{Ino: row.Root, Task: wire.VisitCheck}, func(f finding) {
		if !f.Counted {
			done(f)
			return
		}
		for _, older := range slices.Backward(a.table.Rows(row.Root)) {
			if isCharged(older) { // clients write to it without the rank
				a.grown[older.ID] = true
				break
			}
		}
		a.waiters = append(a.waiters, &accountWaiter{staleRootOf(row), done})
	})
}

// release takes a trimmed snapshot out of its root's charge. Its row must stay until then, or a failover
// would leave the charge for ever.
func (a *accountant) release(row *wire.Snapshot, done func(ok bool)) {
	if !isCharged(row) {
		done(true)
		return
	}
	a.freed[row.ID] = true
	a.waiters = append(a.waiters, &accountWaiter{staleRootOf(row), func(f finding) { done(!f.missed) }})
}

// forget follows the removal of a row.
func (a *accountant) forget(id wire.SnapID) {
	delete(a.kept, id)
	delete(a.grown, id)
	delete(a.freed, id)
}

func (a *accountant) run() {
	usersHaveSome := a.table.RowsOf(snaptable.Holder{}) < len(a.table.Rows(0))
	if a.pollAt.Due(a.env.Now) {
		a.env.Timers.Stop(&a.pollAt)
		a.survey.poll = len(cut.Ranks(a.env)) > 1
	}
	if usersHaveSome && a.pollAt.At() == 0 {
		a.env.Timers.Set(&a.pollAt, a.env.Now+pollNs)
	}
	if a.running {
		return
	}
	if a.allStale && len(a.stale) == 0 {
		a.allStale = false
		for _, row := range a.table.Rows(0) {
			if isCharged(row) {
				a.markStale(staleRootOf(row))
			}
		}
	}
	rested := a.env.Now >= a.restUntil
	if len(a.waiters) > 0 || len(a.stale) > 0 && rested {
		a.begin(rested)
	} else if len(a.stale) > 0 {
		a.env.Timers.Set(&a.wakeUp, a.restUntil)
	}
}

// accountPass brings the charges of some roots up to date.
type accountPass struct {
	*accountant
	began   int64
	rested  bool
	waiting []*accountWaiter
	roots   []wire.Ino
	found   map[wire.Ino]finding
}

// begin takes the first waiters, with the other stale roots of their holders. If the accountant has
// rested, it takes those of any holder.
func (a *accountant) begin(rested bool) {
	n := min(len(a.waiters), maxBatch)
	p := &accountPass{accountant: a, began: a.env.Now, rested: rested, waiting: a.waiters[:n], found: map[wire.Ino]finding{}}
	a.running, a.waiters = true, a.waiters[n:]
	holders := map[snaptable.Holder]bool{}
	for _, w := range p.waiting {
		holders[w.holder] = true
		p.roots = append(p.roots, w.root)
	}
	a.stale = slices.DeleteFunc(a.stale, func(s staleRoot) bool {
		taken := len(p.roots) < n+maxBatch && (rested || holders[s.holder])
		if taken {
			p.roots = append(p.roots, s.root)
			delete(a.isStale, s.root)
		}
		return taken
	})
	slices.Sort(p.roots)
	p.roots = slices.Compact(p.roots)
	p.check(p.measure)
}

// check leaves in roots those that a quota covers, or that have a charge.
func (p *accountPass) check(next func()) {
	p.survey.all(visitsOf(wire.VisitCheck, p.roots), func(found []finding) {
		for i, root := range p.roots {
			p.found[root] = found[i]
		}
		p.roots = slices.DeleteFunc(p.roots, func(root wire.Ino) bool {
			return !p.found[root].Counted && p.found[root].KeptBytes == 0
		})
		next()
	})
}

func (p *accountPass) measure() {
	var ids []wire.SnapID
	for _, root := range p.roots {
		for _, row := range p.table.Rows(root) {
			if _, known := p.kept[row.ID]; isCharged(row) && !p.freed[row.ID] && (!known || p.grown[row.ID]) {
				ids = append(ids, row.ID)
				delete(p.grown, row.ID)
			}
		}
	}
	slices.Sort(ids)
	p.sweeper.OwnUsage(ids, func(bytes map[wire.SnapID]uint64, err error) {
		if err != nil {
			p.env.Errorf("measure what %d snapshots keep: %v", len(ids), err)
			p.noteGrown(ids)
			p.restUntil = p.env.Now + giveUpNs
			p.end()
			return
		}
		p.record(ids, bytes)
		p.charge()
	})
}

// record has a snapshot that has changed measured again, since writes may have been on their way.
func (p *accountPass) record(ids []wire.SnapID, bytes map[wire.SnapID]uint64) {
	for _, id := range ids {
		if bytes[id] != p.kept[id] {
			p.noteGrown([]wire.SnapID{id})
		}
		if p.table.Get(id) != nil {
			p.kept[id] = bytes[id]
		}
	}
}

func (p *accountPass) charge() {
	var charges []wire.SnapVisit
	for _, root := range p.roots {
		var sum uint64
		for _, row := range p.table.Rows(root) {
			if !p.freed[row.ID] {
				sum += p.kept[row.ID]
			}
		}
		if sum != p.found[root].KeptBytes {
			charges = append(charges, wire.SnapVisit{Ino: root, Task: wire.VisitCharge, KeptBytes: sum})
		}
	}
	if len(charges) == 0 {
		p.end()
		return
	}
	p.survey.all(charges, func(charged []finding) {
		p.check(func() {
			for i, f := range charged {
				if f.missed {
					p.found[charges[i].Ino] = f
				}
			}
			p.end()
		})
	})
}

func (p *accountPass) end() {
	p.running = false
	if p.rested {
		p.restUntil = max(p.restUntil, p.env.Now+min(restFactor*(p.env.Now-p.began), 10*giveUpNs))
	}
	for _, w := range p.waiting {
		w.done(p.found[w.root])
	}
	p.env.StepSoon()
}

package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/reconcile"
	"github.com/capstan-fs/capstan/osd/internal/repair"
	"github.com/capstan-fs/capstan/wire"
)

// A former member keeps its copy until the members have read theirs back (R12). Its question travels
// in a ping, which a primary of any release answers.

func (o *OSD) pong(to wire.OSDID, answer *wire.StrayAnswer) {
	o.eff.send(to, &wire.OSDPong{Epoch: o.env.Map.Epoch, Full: o.space.Fullness(), NearFull: o.space.NearFull(),
		ReadsBack: true, Stray: answer})
}

func (o *OSD) onPing(from wire.OSDID, m *wire.OSDPing) {
	o.pong(from, nil)
	if q := m.Stray; q != nil && o.lives {
		if p := o.pgs[q.PG]; p != nil && p.set.Active && p.set.Interval == q.Interval {
			p.answerStray(from, q)
		}
	}
}

func (p *pg) answerStray(from wire.OSDID, q *wire.StrayQuery) {
	shown := reconcile.Copy{On: from, Committed: q.Committed, Last: q.Last, Whole: !q.Partial}
	if p.o.env.Map.Awaits(p.set.PGConfig, from) { // it keeps its copy without an answer
		p.standing.Compare(shown)
		return
	}
	a := &wire.StrayAnswer{PG: p.id, Interval: q.Interval, ReadBack: p.scrubs.WantReadBack(), Keep: p.repairs.Needed()}
	if !p.standing.MayReplace(shown) || len(a.Keep) > repair.MaxListed {
		a.Keep = nil
		a.KeepAll = true
	}
	p.log.WhenStored(func() { p.o.pong(from, a) }) // repairs must be durable
}

func (o *OSD) onPong(from wire.OSDID, m *wire.OSDPong) {
	if !m.ReadsBack {
		for _, p := range o.order {
			p.release.OnOlderOSD(from)
		}
	} else if a := m.Stray; a != nil && o.pgs[a.PG] != nil {
		o.pgs[a.PG].release.OnAnswer(a)
	}
}

// maxScrubs is how many scrubs an OSD may lead before a read-back waits. One may be a scheduled scrub,
// which can take hours.
const maxScrubs = 2

// scheduleReadBack starts a read-back if it can, and reports whether one was due.
func (o *OSD) scheduleReadBack() bool {
	var next *pg
	running := 0
	for _, p := range o.order {
		if p.scrubs.Running() {
			running++
		} else if next == nil && p.scrubs.ReadBackDue() {
			next = p
		}
	}
	if next != nil && running < maxScrubs {
		next.scrubs.StartReadBack()
	}
	return next != nil
}

// ReadBack has the PGs that this OSD has left read back now, and counts those that still need its
// copies: because they have not been read back, or because they have damaged objects.
func (o *OSD) ReadBack() (unread, damaged int) {
	for _, p := range o.order {
		if p.removed || p.objects.Count() == 0 {
			continue
		}
		if o.lives && p.set.Role == acting.None {
			p.release.Ask(p.learner.Whole())
		}
		has := func(name string) bool {
			_, ok := p.objects.Stat(name)
			return ok
		}
		switch a := p.release.Answer(); {
		case !a.ReadBack:
			unread++
		case a.KeepAll || slices.ContainsFunc(a.Keep, has):
			damaged++
		}
	}
	return unread, damaged
}

// awaitsNewCopy reports whether a running OSD is about to become a member.
func (p *pg) awaitsNewCopy() bool {
	m := p.o.env.Map
	joins := func(id wire.OSDID) bool { return m.OSDs[id].Up && !acting.Contains(p.set.InSync, id) }
	return len(p.set.Learners) > 0 || slices.ContainsFunc(m.Wanted(p.id), joins)
}

// ReadNewCopies has those PGs read back that this OSD leads and that have a new copy. It counts the PGs
// that wait for this, and the others that lack a good copy of something.
func (o *OSD) ReadNewCopies() (unread, damaged int) {
	for _, p := range o.order {
		switch {
		case !p.primary():
		case p.awaitsNewCopy():
			unread++
		case p.scrubs.Unread():
			if p.set.Active {
				p.scrubs.WantReadBack()
			}
			unread++
		case len(p.repairs.Suspects()) > 0:
			damaged++
		}
	}
	return unread, damaged
}

package deletion

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// askEveryNs is the least time between two questions about a PG.
const askEveryNs = 1e9

// Release finds out which part of a former member's copy its PG no longer needs (R12). Nothing is
// stored, and an answer holds only for its interval.
type Release struct {
	// send asks the primary. A seeded bug replaces it.
	send func(*wire.StrayQuery)

	env *env.Env
	set *acting.Set
	log *pglog.Log

	askAt  int64             // 0: it has not asked in this interval
	answer *wire.StrayAnswer // the newest
}

// NewRelease returns the release of a PG.
func NewRelease(e *env.Env, set *acting.Set, log *pglog.Log) *Release {
	return &Release{env: e, set: set, log: log, send: func(q *wire.StrayQuery) {
		e.Out.Send(set.Primary, &wire.OSDPing{Epoch: e.Map.Epoch, Stray: q})
	}}
}

// NewInterval forgets the answer.
func (r *Release) NewInterval() {
	r.askAt = 0
	r.answer = nil
}

// Ask asks the primary, unless it has just done so. Whole says whether the copy is.
func (r *Release) Ask(whole bool) {
	if r.env.Now >= r.askAt && r.set.Primary != wire.NoOSD {
		r.askAt = r.env.Now + askEveryNs
		r.send(&wire.StrayQuery{PG: r.set.PG, Interval: r.set.Interval, Committed: r.log.Committed(), Partial: !whole, Last: r.log.Last()})
	}
}

// OnAnswer takes the primary's answer.
func (r *Release) OnAnswer(a *wire.StrayAnswer) {
	if a.Interval == r.set.Interval {
		r.answer = a
	}
}

// OnOlderOSD says that an OSD is of a release that reads nothing back. If that is the primary, the copy
// goes as it did in that release.
func (r *Release) OnOlderOSD(id wire.OSDID) {
	if r.askAt != 0 && id == r.set.Primary {
		r.answer = &wire.StrayAnswer{ReadBack: true}
	}
}

// Answer is the newest answer. Before the first, everything is kept.
func (r *Release) Answer() wire.StrayAnswer {
	if r.answer == nil {
		return wire.StrayAnswer{KeepAll: true}
	}
	return *r.answer
}

// Keeps reports whether the primary has named an object as damaged.
func (r *Release) Keeps(name string) bool { return slices.Contains(r.Answer().Keep, name) }

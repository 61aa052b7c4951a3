package reconcile

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// Standing is what an OSD knows about the age of its copy of one PG (R10). After a restart it knows
// nothing: the disk may have lost its cache, or be an older image.
//
// An acknowledged write has reached every member. So if one disk may have forgotten writes, a log has
// them all once it is as long as that of any other member.
type Standing struct {
	// compares is false if a seeded bug lets the role decide between copies.
	compares bool

	env *env.Env
	set *acting.Set
	log *pglog.Log

	current   bool        // the log has every acknowledged write
	forgotten bool        // it certainly has not
	vouched   bool        // see Vouch
	newer     []newerCopy // see NewerOn

	departures []departure
	cut        wire.Version // see Cuts
}

// Copy is what an OSD outside the in-sync set has shown of its copy.
type Copy struct {
	On        wire.OSDID
	Committed wire.Version
	Last      wire.Version
	Whole     bool
}

// newerCopy has committed entries that the primary lacks.
type newerCopy struct {
	Copy
	store clustermap.Member
}

// NewStanding returns the standing of a copy that has not been compared yet.
func NewStanding(e *env.Env, set *acting.Set, log *pglog.Log) *Standing {
	return &Standing{compares: true, env: e, set: set, log: log}
}

// Inherit takes the standing of the PG that this one was split from.
func (s *Standing) Inherit(parent *Standing) {
	s.current = parent.current
	s.forgotten = parent.forgotten
	s.vouched = parent.vouched
}

// NewInterval is called after the set has adopted one.
func (s *Standing) NewInterval() {
	s.newer = slices.DeleteFunc(s.newer, func(c newerCopy) bool { return !s.env.Map.Awaits(s.set.PGConfig, c.On) })
}

// Agreed records that the copy has become the PG's state: by recovery, or in an active interval.
func (s *Standing) Agreed() {
	s.current = true
	s.forgotten = false
}

// Forgot records that the disk has lost acknowledged writes.
func (s *Standing) Forgot() {
	if !s.forgotten {
		s.env.Stats.Forgotten++
	}
	s.env.DiskForgot = true
	s.current = false
	s.vouched = false
	s.forgotten = true
}

// compare takes the end of another member's log, and what that member knows to be committed.
func (s *Standing) compare(last, committed wire.Version) {
	// After a revival, an image of the rejected copy has entries that the chosen one has never had.
	rejected := s.env.Map.HadLoss(s.set.PG) && committed.Interval < s.log.Last().Interval
	switch {
	case s.compares && s.log.Lacks(committed) && !rejected:
		s.Forgot()
	case !s.forgotten && !s.log.Last().Less(last):
		s.current = true
	}
}

// mayCut reports whether this primary may replace the logs of members with its own.
func (s *Standing) mayCut() bool { return s.current || !s.compares }

// Compare adds a copy to NewerOn if it is newer. In a PG that was revived or given up, the operator has
// chosen among the copies.
func (s *Standing) Compare(c Copy) {
	m := s.env.Map
	s.newer = slices.DeleteFunc(s.newer, func(known newerCopy) bool { return known.On == c.On })
	switch skipped := s.skipped(c); {
	case s.compares && (skipped || s.log.Lacks(c.Committed) && !m.HadLoss(s.set.PG)):
		s.newer = append(s.newer, newerCopy{c, clustermap.Member{ID: c.On, UUID: m.OSDs[c.On].UUID}})
		slices.SortFunc(s.newer, bestFirst)
		s.env.DiskForgot = s.env.DiskForgot || skipped && !s.current
	case m.Awaits(s.set.PGConfig, c.On):
		s.confirmWith(c)
	}
}

func bestFirst(a, b newerCopy) int {
	switch {
	case a.Whole && !b.Whole, a.Whole == b.Whole && b.Committed.Less(a.Committed):
		return -1
	case a.Whole != b.Whole, a.Committed.Less(b.Committed):
		return 1
	}
	return cmp.Compare(a.On, b.On)
}

// MayReplace compares a copy, and reports whether this primary may have it overwritten or deleted. An
// awaited copy is evidence until the monitors have recorded the comparison.
func (s *Standing) MayReplace(c Copy) bool {
	s.Compare(c)
	return !s.isNewer(c.On) && !s.env.Map.Awaits(s.set.PGConfig, c.On) && !s.env.MapRefused
}

func (s *Standing) isNewer(id wire.OSDID) bool { return slices.Contains(s.NewerOn(), id) }

// NewerOn lists the OSDs outside the in-sync set that have shown committed entries that this primary
// lacks, the best copy first. It forgets them with the interval, unless the PG awaits them.
func (s *Standing) NewerOn() (ids []wire.OSDID) {
	for _, c := range s.newer {
		if !s.env.Map.StoreGone(c.store) {
			ids = append(ids, c.On)
		}
	}
	return ids
}

// Outdated reports whether operations must wait for the operator's choice: a learner or an awaited OSD
// has a newer copy, this OSD's disk is distrusted, or an OSD has refused the map.
func (s *Standing) Outdated() bool {
	for _, c := range s.newer {
		if s.set.HasLearner(c.store) || s.env.Map.Awaits(s.set.PGConfig, c.On) {
			return true
		}
	}
	return s.Distrusted() || s.env.MapRefused
}

// Explain says whom an outdated PG waits for, and why.
func (s *Standing) Explain() string {
	if s.env.MapRefused {
		return fmt.Sprintf("the operator: osd.%d has seen changes that the monitors lack", s.env.Map.Refusers()[0])
	}
	if newer := s.NewerOn(); len(newer) > 0 {
		return fmt.Sprintf("the operator: osd.%d has acknowledged writes that osd.%d lacks", newer[0], s.env.ID)
	}
	if len(s.awaited()) == 0 {
		return fmt.Sprintf("the operator: the disk of osd.%d has forgotten writes, and the other copies are gone", s.env.ID)
	}
	return fmt.Sprintf("the copies of former members: the disk of osd.%d has forgotten writes", s.env.ID)
}

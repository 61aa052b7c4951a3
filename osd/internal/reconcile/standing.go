package reconcile

import (
	"slices"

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

	current   bool         // the log has every acknowledged write
	forgotten bool         // it certainly has not
	newerOn   []wire.OSDID // see NewerOn

	departures []departure
}

// NewStanding returns the standing of a copy that has not been compared yet.
func NewStanding(e *env.Env, set *acting.Set, log *pglog.Log) *Standing {
	return &Standing{compares: true, env: e, set: set, log: log}
}

// Inherit takes the standing of the PG that this one was split from.
func (s *Standing) Inherit(parent *Standing) {
	s.current = parent.current
	s.forgotten = parent.forgotten
}

// NewInterval is called after the set has adopted one.
func (s *Standing) NewInterval() { s.newerOn = nil }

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
	s.current = false
	s.forgotten = true
}

// compare takes the end of another member's log, and what that member knows to be committed.
func (s *Standing) compare(last, committed wire.Version) {
	switch {
	case s.compares && s.log.Lacks(committed):
		s.Forgot()
	case !s.forgotten && !s.log.Last().Less(last):
		s.current = true
	}
}

// mayCut reports whether this primary may replace the logs of members with its own.
func (s *Standing) mayCut() bool { return s.current || !s.compares }

// MayReplace reports whether this primary may have the copy of an OSD outside the in-sync set
// overwritten or deleted, given that copy's committed version. If not, it adds the OSD to NewerOn.
// In a PG that was revived or given up, the operator has chosen among the copies.
func (s *Standing) MayReplace(id wire.OSDID, committed wire.Version) bool {
	if !s.compares || !s.log.Lacks(committed) || s.env.Map.HadLoss(s.set.PG) {
		return true
	}
	if !slices.Contains(s.newerOn, id) {
		s.newerOn = append(s.newerOn, id)
	}
	return false
}

// NewerOn lists the OSDs outside the in-sync set that have shown, in this interval, committed entries
// that this primary lacks.
func (s *Standing) NewerOn() []wire.OSDID { return slices.Clone(s.newerOn) }

// Outdated reports whether one of those is a learner. Operations then wait for the operator's choice.
func (s *Standing) Outdated() bool {
	for _, id := range s.newerOn {
		if acting.Contains(s.set.Learners, id) {
			return true
		}
	}
	return false
}

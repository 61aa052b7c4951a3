package reconcile

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// maxDepartures limits the former members that a PG remembers.
const maxDepartures = 4

// departure is what a member had acknowledged when it left the in-sync set.
type departure struct {
	member    clustermap.Member
	committed wire.Version
}

// NoteDepartures is called on a member before it adopts a new in-sync set. An older disk that starts after
// it was dropped would otherwise look like one that has only been away. The notes are not stored, and decide
// only whether health names that disk.
func (s *Standing) NoteDepartures(next clustermap.PGConfig) {
	// The log of a learner may have begun anew, at the lower committed version of a restarted primary.
	over := func(d departure) bool { return next.Has(d.member) || s.set.HasLearner(d.member) }
	s.departures = slices.DeleteFunc(s.departures, over)
	if !slices.ContainsFunc(s.set.InSync, s.env.IsSelf) {
		return
	}
	for _, member := range s.set.InSync {
		if !next.Has(member) {
			s.departures = append(s.departures, departure{member, s.log.Committed()})
		}
	}
	s.departures = s.departures[max(len(s.departures)-maxDepartures, 0):]
}

// HasForgotten reports whether a learner's log ends before an entry that it acknowledged as a member.
func (s *Standing) HasForgotten(learner clustermap.Member, m *wire.LearnReq) bool {
	lacks := func(d departure) bool { return d.member == learner && m.Last.Less(d.committed) }
	hasCopy := m.Sound && m.Last != wire.Version{} // a former member may have deleted it
	return hasCopy && !s.env.Map.HadLoss(s.set.PG) && slices.ContainsFunc(s.departures, lacks)
}

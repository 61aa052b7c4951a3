package reconcile

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// If all members of a PG have restarted, all their disks may be older. Before the primary serves, it has the
// monitors mark the PG as unconfirmed (R13). The mark is in the map, so no disk image can take it back,
// and every later primary has it.

func (s *Standing) awaited() []clustermap.Former { return s.env.Map.Awaited(s.set.PGConfig) }

// Vouch records that no former member can have a newer copy without being awaited. That holds once the PG
// has been active with this log, or the log equals that of a member for which it holds.
func (s *Standing) Vouch() { s.vouched = true }

// Restarted reports whether nobody has vouched for this OSD's log since the OSD started.
func (s *Standing) Restarted() bool { return !s.vouched }

// Uncompared reports whether this OSD's log has met no other since the OSD started, or only those of
// members that have restarted too.
func (s *Standing) Uncompared() bool { return !s.current || !s.vouched }

// LacksMark reports whether the log is uncompared, and the map does not say so for some former member.
func (s *Standing) LacksMark() bool {
	unmarked := func(f clustermap.Former) bool { return s.env.Map.LacksMark(s.set.PGConfig, f, s.log.Last()) }
	return s.Uncompared() && slices.ContainsFunc(s.set.Former, unmarked)
}

// EnsureMark reports whether a reconciled primary may become active. If the PG must be marked first, it
// proposes that.
func (s *Standing) EnsureMark() bool {
	if s.LacksMark() {
		s.set.ProposeAlone(s.log.Last())
		return false
	}
	return true
}

// Activated records that the primary serves its log. That confirms the log, unless a former member
// may still contradict it.
func (s *Standing) Activated() {
	s.Vouch()
	if len(s.awaited()) == 0 {
		s.Agreed()
	}
}

// Distrusted reports whether the PG is unconfirmed, and rests on disks that have forgotten writes. Either
// the monitors know that (R15), or another PG has shown it.
func (s *Standing) Distrusted() bool {
	return s.set.NeedsFormer() || s.env.DiskForgot && !s.current && len(s.awaited()) > 0
}

// KeepsShardsBefore returns the first interval whose shards the primary may call garbage. A newer copy
// of the PG may name any earlier shard.
func (s *Standing) KeepsShardsBefore() (interval uint64) {
	if s.env.MapRefused || s.set.NeedsFormer() {
		return math.MaxUint64
	}
	for _, f := range s.awaited() {
		interval = max(interval, f.Since)
	}
	return interval
}

// skipped reports whether the PG went on without an entry that an OSD knows to be committed. Unlike the
// log, the mark still shows that after any number of writes. Against a disk that is known to be older, every entry
// counts, because the last ones before a power cut may have been acknowledged.
func (s *Standing) skipped(c Copy) bool {
	if s.env.Map.HadLoss(s.set.PG) && !s.env.Map.Awaits(s.set.PGConfig, c.On) {
		return false // its copy may be the one that the operator has rejected
	}
	return slices.ContainsFunc(s.awaited(), func(f clustermap.Former) bool {
		if !f.Needed {
			return f.Skipped(c.Committed)
		}
		// The PG has not served, so a longer log means that a later disk has replaced the image. The mark of an
		// incomplete copy has no version.
		if last := s.log.Last(); f.Had != (wire.Version{}) && f.Skipped(last) {
			f.Had = last
		}
		return f.Skipped(c.Committed) || f.Skipped(c.Last)
	})
}

// confirmWith proposes to stop waiting for an OSD whose copy is not newer. That says nothing about the other
// former members, since this OSD's disk may be older too.
func (s *Standing) confirmWith(c Copy) {
	awaited := s.awaited()
	i := slices.IndexFunc(awaited, func(f clustermap.Former) bool { return f.Member.ID == c.On })
	s.set.ProposeCompared([]clustermap.Member{awaited[i].Member}, !c.Whole)
}

// MayFill reports whether this primary may have a learner's copy overwritten.
func (s *Standing) MayFill(c Copy) bool { return s.MayReplace(c) && !s.Outdated() }

// Awaited reports whether the primary waits to hear of this OSD's copy, which is outside the PG.
func (s *Standing) Awaited() bool {
	return s.set.Role == acting.None && s.env.Map.Awaits(s.set.PGConfig, s.env.ID)
}

// Cuts records that this primary replaces a log which ends at last.
func (s *Standing) Cuts(last wire.Version) {
	if s.cut.Less(last) {
		s.cut = last
	}
}

// TakeCut reports, once, whether the log ends before one that it has replaced. An image of that one would then pass
// for the newest copy, although the shards of its last entries are freed. So the primary adds an entry.
func (s *Standing) TakeCut() bool {
	endsBefore := s.log.Last().Less(s.cut)
	s.cut = wire.Version{}
	return endsBefore
}

// Package acting holds the acting set of one PG in the current interval: this OSD's role and, on
// the primary, how far each other replica has come. It also sends proposals to change the set.
package acting

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// Role is what an OSD is to a PG.
type Role uint8

// The roles. A Member is in the in-sync set and is not the primary. A Learner is catching up.
const (
	None Role = iota
	Primary
	Member
	Learner
)

func (r Role) String() string { return [...]string{"none", "primary", "member", "learner"}[r] }

// Peer is another replica, as the primary sees it.
type Peer struct {
	clustermap.Member
	Index    int           // in Set.Peers
	Instance wire.Instance // the run whose acknowledgements count
	Learner  bool
	// Confirmed: a member's log is reconciled (§6.3), or a learner has been told where to start.
	Confirmed bool
	Copied    bool   // a learner has reported that it lacks nothing
	Refuses   bool   // it has reported a gap or a full store since its last progress
	Full      bool   // its last acknowledgement has reported a full store
	Missing   uint64 // objects that a learner has reported as missing

	Acked, Sent wire.Version
	ProgressAt  int64 // repl_grace counts from here
	AnsweredAt  int64 // of its last acknowledgement, with or without progress
	SentAt      int64 // the resend timeout counts from here
}

// StartAt confirms the peer, whose log ends at v.
func (q *Peer) StartAt(v wire.Version, now int64) {
	q.Confirmed, q.Acked, q.Sent, q.ProgressAt = true, v, v, now
}

// Set is the state of the interval that this OSD has adopted.
type Set struct {
	clustermap.PGConfig // Interval is 0 before the first map
	PG                  wire.PGID
	Role                Role
	AdoptedAt           int64

	// On the primary.
	Active    bool    // reconciled, and earlier leases have ended (§6.5)
	Peers     []*Peer // members, then learners, each sorted by id
	Pending   *Peer   // the learner that is proposed as a member (R9)
	PendingAt int64

	env        *env.Env
	send       func(Proposal)
	proposed   bool // in this interval
	proposedAt int64
}

// New returns the set of a PG that has no interval yet. Send passes a proposal to the monitors.
func New(e *env.Env, pg wire.PGID, send func(Proposal)) *Set {
	return &Set{PG: pg, env: e, send: send}
}

// Adopt begins a new interval.
func (s *Set) Adopt(cfg clustermap.PGConfig) {
	e := s.env
	*s = Set{PGConfig: cfg, PG: s.PG, AdoptedAt: e.Now, env: e, send: s.send, proposedAt: e.Now}
	switch member := slices.ContainsFunc(cfg.InSync, e.IsSelf); {
	case member && cfg.Primary == e.ID:
		s.Role = Primary
		s.addPeers(cfg.InSync, false)
		s.addPeers(cfg.Learners, true)
	case member:
		s.Role = Member
	case slices.ContainsFunc(cfg.Learners, e.IsSelf):
		s.Role = Learner
	}
}

func (s *Set) addPeers(ms []clustermap.Member, learners bool) {
	byID := func(a, b clustermap.Member) int { return cmp.Compare(a.ID, b.ID) }
	for _, m := range slices.SortedStableFunc(slices.Values(ms), byID) {
		if !s.env.IsSelf(m) {
			s.Peers = append(s.Peers, &Peer{Member: m, Index: len(s.Peers), Learner: learners,
				Instance: s.env.Map.OSDs[m.ID].Instance, ProgressAt: s.env.Now})
		}
	}
}

// Inherit takes the interval of the PG that this one was split from. Adopt follows.
func (s *Set) Inherit(parent *Set) {
	s.PGConfig, s.Role, s.AdoptedAt = parent.PGConfig, parent.Role, parent.AdoptedAt
}

// Peer returns nil if the OSD is not a peer.
func (s *Set) Peer(id wire.OSDID) *Peer {
	for _, q := range s.Peers {
		if q.ID == id {
			return q
		}
	}
	return nil
}

// Members returns the peers that are in the in-sync set.
func (s *Set) Members() []*Peer {
	n := 0
	for n < len(s.Peers) && !s.Peers[n].Learner {
		n++
	}
	return s.Peers[:n]
}

// Counts reports whether the primary needs a peer's acknowledgements and leases (R4, R5, R9).
func (s *Set) Counts(q *Peer) bool { return !q.Learner || q == s.Pending }

// Pool is the PG's pool.
func (s *Set) Pool() clustermap.Pool { return s.env.Map.Pools[s.PG.Pool] }

// BelowMinSize reports whether writes must wait for more members.
func (s *Set) BelowMinSize() bool { return len(s.InSync) < s.Pool().MinSize }

// Undersized reports whether the PG has fewer members than its pool wants.
func (s *Set) Undersized() bool { return len(s.InSync) < s.Pool().Size }

// ProposalGapNs is the usual time between two proposals of a PG.
const ProposalGapNs = 1e9

// SinceProposal is the time since the last proposal, or since the interval began.
func (s *Set) SinceProposal() int64 { return s.env.Now - s.proposedAt }

// Proposal is a new configuration that the primary asks for.
type Proposal struct {
	InSync, Learners []clustermap.Member
	Reason           string
	Silent           bool // a peer is to leave only because it does not answer

	Alone    *wire.Version       // see wire.PGCAS
	Compared []clustermap.Member // likewise
	Partial  bool                // likewise
}

// Propose asks the monitors for a new configuration (M1).
func (s *Set) Propose(inSync, learners []clustermap.Member, format string, args ...any) {
	s.propose(Proposal{InSync: inSync, Learners: learners, Reason: fmt.Sprintf(format, args...)})
}

func (s *Set) propose(p Proposal) {
	s.proposed = true
	s.proposedAt = s.env.Now
	s.send(p)
}

// ProposeDrop proposes to go on without a peer.
func (s *Set) ProposeDrop(q *Peer, format string, args ...any) {
	s.propose(s.drop(q, fmt.Sprintf(format, args...)))
}

// ProposeDropSilent is ProposeDrop for a peer that does not answer. The fault may be this OSD's own,
// so the monitors may refuse it until they know.
func (s *Set) ProposeDropSilent(q *Peer, format string, args ...any) {
	p := s.drop(q, fmt.Sprintf(format, args...))
	// A peer that lacks room still answers each time that it is asked again.
	lacksRoom := q.Full && s.env.Now-q.AnsweredAt <= s.env.GraceNs/3
	p.Silent = !lacksRoom
	s.propose(p)
}

func (s *Set) drop(q *Peer, reason string) Proposal {
	if q.Learner {
		return Proposal{InSync: s.InSync, Learners: without(s.Learners, q.Member), Reason: reason}
	}
	return Proposal{InSync: without(s.InSync, q.Member), Learners: s.Learners, Reason: reason}
}

// ProposeLeave proposes to go on without this OSD, unless it has just made a proposal.
func (s *Set) ProposeLeave(format string, args ...any) {
	if !s.justProposed() {
		s.Propose(slices.DeleteFunc(slices.Clone(s.InSync), s.env.IsSelf), s.Learners, format, args...)
	}
}

func (s *Set) justProposed() bool { return s.proposed && s.SinceProposal() < s.env.ResendNs }

// ProposeAlone proposes to mark the PG as unconfirmed, unless this OSD has just made a proposal.
func (s *Set) ProposeAlone(last wire.Version) {
	if !s.justProposed() {
		s.propose(Proposal{InSync: s.InSync, Learners: s.Learners, Alone: &last,
			Reason: fmt.Sprintf("osd.%d has restarted, and so has any other member", s.env.ID)})
	}
}

// ProposeCompared proposes to forget former members, unless this OSD has just made a proposal.
func (s *Set) ProposeCompared(former []clustermap.Member, partial bool) {
	if !s.justProposed() {
		s.propose(Proposal{InSync: s.InSync, Learners: s.Learners, Compared: former, Partial: partial,
			Reason: fmt.Sprintf("osd.%d has no newer copy", former[0].ID)})
	}
}

// ProposeAdd proposes a learner as a member.
func (s *Set) ProposeAdd(q *Peer) {
	s.Propose(append(slices.Clone(s.InSync), q.Member), without(s.Learners, q.Member), "osd.%d is caught up", q.ID)
}

func without(ms []clustermap.Member, m clustermap.Member) []clustermap.Member {
	return slices.DeleteFunc(slices.Clone(ms), func(x clustermap.Member) bool { return x == m })
}

// Contains reports whether ms has a member with this id.
func Contains(ms []clustermap.Member, id wire.OSDID) bool {
	return slices.ContainsFunc(ms, func(m clustermap.Member) bool { return m.ID == id })
}

func (s *Set) String() string { return fmt.Sprintf("osd.%d pg %v", s.env.ID, s.PG) }

// Package reconcile makes the logs of a PG's members equal to the primary's at the start of an
// interval (§6.3).
//
//	Primary ── Recon: my last version ──────────────────▶ Replica
//	        ◀─ ReconState: my uncommitted entries ───────
//	        ── ReconFix: cut here, entries, objects ────▶ one transaction (R8)
//	        ◀─ ReplAck with Confirm ─────────────────────
//
// A primary whose own log may be outdated leaves the in-sync set instead; see Standing.
//
// The last two messages also serve a replica that finds its object damaged under a new entry. It
// asks for a fix: copies of the damaged objects, and the entries that it has not appended.
package reconcile

import (
	"errors"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// partBytes is about the most data in one ReconFix message.
const partBytes = 8 << 20

// Copier reads whole objects.
type Copier interface {
	Load(class sched.Class, wants []object.Want, budget uint64, then func([]object.Loaded))
	MaxOmapCopy() uint64
}

// Primary reconciles the members of one PG.
type Primary struct {
	// A seeded bug replaces these.
	sameLog func(last wire.Version) bool // a member's log ends where the primary's does
	counts  func(*acting.Peer) bool      // a peer is a member, or is about to become one

	env      *env.Env
	set      *acting.Set
	log      *pglog.Log
	standing *Standing
	objects  Copier
	unfound  func(name string) bool
	peers    []peerState
}

type peerState struct {
	doubts      bool  // it was last told that this OSD has restarted
	ahead       bool  // its log ends after this one
	reading     bool  // objects are being read for it
	unfixableAt int64 // since when it has needed an object that is damaged here too
}

// NewPrimary returns the primary's side of a PG. Unfound reports whether an object's repair has failed.
func NewPrimary(e *env.Env, set *acting.Set, log *pglog.Log, standing *Standing, objects Copier, unfound func(name string) bool) *Primary {
	return &Primary{env: e, set: set, log: log, standing: standing, objects: objects, unfound: unfound,
		sameLog: func(last wire.Version) bool { return last == log.Last() },
		counts:  func(q *acting.Peer) bool { return !q.Learner || q == set.Pending }}
}

// Start asks all members for their state, in a new interval that this OSD leads.
func (p *Primary) Start() {
	p.peers = make([]peerState, len(p.set.Peers))
	for _, q := range p.set.Members() {
		p.ask(q)
	}
}

func (p *Primary) ask(q *acting.Peer) {
	e := p.env
	q.SentAt = e.Now
	p.peers[q.Index].doubts = p.standing.Restarted()
	e.Stats.Recons++
	e.Out.Send(q.ID, &wire.Recon{PG: p.set.PG, Interval: p.set.Interval, Epoch: e.Map.Epoch, Last: p.log.Last(), Sent: e.Now,
		Committed: p.log.Committed(), Restarted: p.standing.Restarted()})
}

// Activated vouches for the members' logs. Otherwise the next primary of an idle PG would take them all
// for restarted, and await this OSD without need.
func (p *Primary) Activated() {
	p.standing.Activated()
	for _, q := range p.set.Members() {
		if p.peers[q.Index].doubts {
			p.ask(q)
		}
	}
}

// Tick asks again, and proposes to drop a member that does not reconcile.
func (p *Primary) Tick() {
	e := p.env
	if p.leaveIfBehind() {
		return
	}
	for _, q := range p.set.Members() {
		if q.Confirmed || p.peers[q.Index].reading {
			continue
		}
		if e.Now-q.SentAt >= e.ResendNs {
			p.ask(q)
		}
		if p.peers[q.Index].ahead && !p.standing.mayCut() {
			q.ProgressAt = e.Now // it has answered, and waits for the other members' answers
		}
		if e.Now-q.ProgressAt > e.ReconNs && p.set.SinceProposal() > acting.ProposalGapNs {
			p.set.ProposeDropSilent(q, "osd.%d does not reconcile", q.ID)
		}
	}
}

// leaveIfBehind proposes to drop this OSD if the members may have acknowledged writes that it lacks
// (R10), and reports whether that is so. It returns as a learner.
func (p *Primary) leaveIfBehind() bool {
	members := p.set.Members()
	notAhead := func(q *acting.Peer) bool { return !p.peers[q.Index].ahead }
	switch {
	case len(members) == 0 || p.standing.mayCut():
		return false
	case p.standing.forgotten:
		p.set.ProposeLeave("osd.%d has forgotten acknowledged writes", p.env.ID)
	case slices.ContainsFunc(members, notAhead):
		return false
	default:
		p.set.ProposeLeave("osd.%d has restarted with the shortest log", p.env.ID)
	}
	return true
}

// Confirm takes a member's confirmation that its log ends at m.Version, and reports whether it was new.
func (p *Primary) Confirm(q *acting.Peer, m *wire.ReplAck) bool {
	if q.Confirmed || !p.sameLog(m.Version) {
		return false
	}
	q.StartAt(m.Version, p.env.Now)
	p.standing.compare(m.Version, wire.Version{})
	if !m.Restarted {
		p.standing.Vouch()
	}
	return true
}

// Done reports whether all members are reconciled.
func (p *Primary) Done() bool {
	return !slices.ContainsFunc(p.set.Members(), func(q *acting.Peer) bool { return !q.Confirmed })
}

// OnState answers a member's state, or in an active interval its request for a fix.
func (p *Primary) OnState(from wire.OSDID, m *wire.ReconState) {
	q := p.set.Peer(from)
	switch {
	case q == nil || q.Confirmed != p.set.Active || len(m.Objects) != len(m.Versions):
	case p.peers[q.Index].reading:
	case p.set.Active && p.counts(q):
		p.load(q, m.Damaged, func(copies []object.Loaded) { p.sendFix(q, m, copies) })
	case p.set.Active: // it recovers the object like any other
		p.env.Out.Send(q.ID, &wire.ReconFix{PG: p.set.PG, Interval: p.set.Interval, Common: m.Committed, Mends: true, Uncounted: true})
	case !q.Learner:
		p.compare(q, m)
	}
}

// compare decides which of the two logs must give way, or waits for the other members' states.
func (p *Primary) compare(q *acting.Peer, m *wire.ReconState) {
	last := m.Committed
	if n := len(m.Versions); n > 0 {
		last = m.Versions[n-1]
	}
	p.peers[q.Index].ahead = p.log.Last().Less(last)
	p.standing.compare(last, m.Committed)
	switch {
	case !p.standing.mayCut():
		p.leaveIfBehind()
	case last.Less(p.log.Committed()): // it may lack more than fits in one transaction
		p.set.ProposeDrop(q, "osd.%d has forgotten acknowledged writes", q.ID)
	default:
		p.standing.Cuts(last)
		p.reconcile(q, m)
	}
}

// load reads whole objects for a peer. It may read fewer if it meets an error or large omaps.
func (p *Primary) load(q *acting.Peer, names []string, then func([]object.Loaded)) {
	var wants []object.Want
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		wants = append(wants, object.Want{Name: name})
	}
	if len(wants) == 0 {
		then(nil)
		return
	}
	p.peers[q.Index].reading = true
	p.objects.Load(sched.Urgent, wants, math.MaxUint64, func(got []object.Loaded) {
		p.peers[q.Index].reading = false
		then(got)
	})
}

// reconcile sends the entries after the last common version, and copies of the objects that
// either log has changed since then.
func (p *Primary) reconcile(q *acting.Peer, m *wire.ReconState) {
	s := p.set
	common, shared, ok := p.log.Common(m.Committed, m.Versions)
	if !ok {
		s.ProposeDrop(q, "osd.%d's log (committed %v) does not join this one's (%v to %v]",
			q.ID, m.Committed, p.log.Tail(), p.log.Last())
		return
	}
	names := slices.Clone(m.Objects[shared:])
	fix := parts{template: wire.ReconFix{PG: s.PG, Interval: s.Interval, Common: common}}
	first := fix.withRoom(0)
	for _, x := range p.log.After(common) {
		first.Entries = append(first.Entries, x.Rec)
		if x.Changes() {
			names = append(names, x.Object)
		}
	}
	p.load(q, names, func(copies []object.Loaded) {
		if !q.Confirmed { // so the interval is not active, and the log has not changed
			p.sendReconciliation(q, &fix, copies)
		}
	})
}

func (p *Primary) sendReconciliation(q *acting.Peer, fix *parts, copies []object.Loaded) {
	e, s, omaps := p.env, p.set, uint64(0)
	for _, c := range copies {
		if omaps += object.OmapBytes(c.Omap); errors.Is(c.Err, object.ErrLarge) || omaps > p.objects.MaxOmapCopy() {
			// As a learner it gets the objects one by one, and a large one in parts.
			s.ProposeDrop(q, "osd.%d needs a copy of %q and others whose omaps are too large to be sent together", q.ID, c.Name)
			return
		}
		if !c.Sound() {
			p.stepDown(c.Name)
			return
		}
		fix.addCopy(c.ObjCopy)
	}
	if e.Now-s.AdoptedAt < 4*e.ReconNs { // a large fix takes long, but one that never arrives must not block the PG
		q.ProgressAt = e.Now
	}
	p.send(q, fix)
}

// stepDown proposes to drop this OSD, because a member needs an object that is damaged here. The
// entries that the member lacks were never committed, so it can lead with its shorter log.
func (p *Primary) stepDown(name string) {
	if s := p.set; s.SinceProposal() >= p.env.ResendNs {
		s.Propose(slices.DeleteFunc(slices.Clone(s.InSync), p.env.IsSelf), s.Learners,
			"osd.%d's copy of %q is damaged, and a member needs it", p.env.ID, name)
	}
}

// sendFix sends copies of a replica's damaged objects, and the entries that it lacks. Its other
// objects are not copied, because the local copy of one of those may be the only bad one.
func (p *Primary) sendFix(q *acting.Peer, m *wire.ReconState, copies []object.Loaded) {
	if !p.log.Has(m.Committed) || len(m.Damaged) == 0 {
		return
	}
	template := wire.ReconFix{PG: p.set.PG, Interval: p.set.Interval, Common: m.Committed, Mends: true, Upto: p.log.Last()}
	fix, copied := parts{template: template}, map[string]bool{}
	tail := p.log.After(m.Committed)
	for _, e := range tail {
		if !e.Changes() || copied[e.Object] || !slices.Contains(m.Damaged, e.Object) {
			continue
		}
		copied[e.Object] = true
		i := slices.IndexFunc(copies, func(c object.Loaded) bool { return c.Name == e.Object })
		if i < 0 || !p.isBestCopy(&copies[i]) {
			p.unfixable(q, e.Object)
			return
		}
		fix.addCopy(copies[i].ObjCopy)
	}
	for _, e := range tail {
		withMuts := e.Changes() && !copied[e.Object]
		if withMuts && e.NoMuts {
			return // the replica has acknowledged this entry since it asked
		}
		fix.addEntry(e, withMuts)
	}
	p.send(q, &fix) // repl_grace keeps running, so a replica that cannot be fixed is dropped
}

// isBestCopy reports whether no replica has more of an object. A repair that has failed has still
// collected every good block.
func (p *Primary) isBestCopy(c *object.Loaded) bool {
	return c.Sound() || c.Err == nil && p.unfound(c.Name)
}

// unfixable drops a member that needs an object that is damaged here too. The entry then commits,
// and repair can ask all other OSDs. A pending learner is dropped after repl_grace anyway.
func (p *Primary) unfixable(q *acting.Peer, name string) {
	e, since := p.env, &p.peers[q.Index].unfixableAt
	switch {
	case q.Learner:
	case *since == 0:
		*since = e.Now
	case e.Now-*since > e.GraceNs && p.set.SinceProposal() > acting.ProposalGapNs:
		p.set.ProposeDrop(q, "osd.%d needs a good copy of %q, and osd.%d has none", q.ID, name, e.ID)
	}
}

func (p *Primary) send(q *acting.Peer, fix *parts) {
	q.SentAt = p.env.Now + 4*p.env.ResendNs
	for _, m := range fix.list {
		m.Parts = uint32(len(fix.list))
		p.env.Out.Send(q.ID, m, dataOf(m)...)
	}
}

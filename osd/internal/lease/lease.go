// Package lease decides when a replica of a PG may answer reads.
//
//	member ── lease (R6) ──▶ primary ── read lease (§11) ──▶ member
//
// The primary reads under the leases of all members (R5). A new primary first waits for the lease
// that it granted to the old one (R7). Leases are renewed only while somebody reads.
package lease

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// Leases is the lease state of one PG on one OSD.
type Leases struct {
	env   *env.Env
	set   *acting.Set
	rules rules

	granted granted   // to primaries
	read    readLease // as a member

	// As the primary.
	held   []held // by peer
	lent   []lent // also by earlier primaries, and as an earlier primary
	usedAt int64
}

// held is a lease that a peer has granted to this primary.
type held struct {
	until  int64
	sentAt int64 // of the newest request that the peer has granted
}

// New returns the leases of a PG.
func New(e *env.Env, set *acting.Set) *Leases {
	l := &Leases{env: e, set: set, granted: granted{earlier: e.BootLease}}
	l.rules = newRules(l)
	return l
}

// NewInterval is called after the set has adopted one. Old is the in-sync set before.
func (l *Leases) NewInterval(old []clustermap.Member) {
	l.granted.changeMembers(old, l.set.InSync, l.env.Map)
	l.read = readLease{usedAt: l.read.usedAt}
	l.held = make([]held, len(l.set.Peers))
}

// Inherit takes the promises of the PG that this one was split from. A member that is dropped next
// may not know of the split, and may still answer reads for this PG's objects.
func (l *Leases) Inherit(parent *Leases) { l.rules.inherit(parent) }

// Span is how long the granter must assume that a lease lasts. Clock rates differ by under 1 %.
func Span(ns int64) int64 { return ns + ns/64 }

// Grant gives a lease to the primary of the current interval.
func (l *Leases) Grant(to wire.Instance) {
	l.granted.extend(to, l.set.Interval, l.env.Now+Span(l.env.LeaseNs), l.env.Map)
}

// GrantLeft is how long this replica must still wait before it may lead.
func (l *Leases) GrantLeft() int64 { return l.granted.end(l.env.Map) - l.env.Now }

// Holder is the last primary that was granted a lease.
func (l *Leases) Holder() wire.Instance { return l.granted.to }

// Release ends the granted lease if m comes from its holder, and reports whether it did.
func (l *Leases) Release(from wire.Instance, m *wire.LeaseReleased) bool {
	if l.granted.to != from || m.Interval <= l.granted.interval {
		return false
	}
	for _, x := range m.Lent {
		if x.Ns > 0 {
			l.recordLent(x.Member, min(x.Ns, 2*l.env.LeaseNs))
		}
	}
	l.granted.until = 0
	return true
}

// Valid reports whether the primary may answer reads now (R5).
func (l *Leases) Valid() bool {
	for _, q := range l.set.Peers {
		if l.rules.needed(q) && l.Until(q) <= l.env.Now {
			return false
		}
	}
	return true
}

// Until is when a peer's lease ends.
func (l *Leases) Until(q *acting.Peer) int64 { return l.held[q.Index].until }

// Use keeps the primary's leases renewed for a while.
func (l *Leases) Use() { l.usedAt = l.env.Now }

// InUse reports whether Use was called recently.
func (l *Leases) InUse() bool { return l.env.Now-l.usedAt <= 2*l.env.LeaseNs }

// Due reports whether to ask a peer for a lease. With onlyExpired, none is renewed early.
func (l *Leases) Due(q *acting.Peer, onlyExpired bool) bool {
	left := l.Until(q) - l.env.Now
	return l.set.Counts(q) && left <= l.env.LeaseNs*2/3 && (left <= 0 || !onlyExpired)
}

// Received records a lease. It counts from when the request was sent, so that it ends earlier here
// than on the peer. Covered reports the first lease that the pending learner has granted since it
// became pending.
func (l *Leases) Received(q *acting.Peer, sentAt int64) (covered, extended bool) {
	if sentAt <= 0 || sentAt > l.env.Now {
		return false, false
	}
	h := &l.held[q.Index]
	covered = q == l.set.Pending && h.sentAt < l.set.PendingAt && sentAt >= l.set.PendingAt
	extended = sentAt+l.env.LeaseNs > h.until
	h.sentAt, h.until = max(h.sentAt, sentAt), max(h.until, sentAt+l.env.LeaseNs)
	return covered, extended
}

// CoverPending reports whether the pending learner would, as a successor, wait for all read leases.
// If not, it asks the learner for a lease that outlasts them.
func (l *Leases) CoverPending() bool {
	s := l.set
	if l.BlocksCommit() {
		return false // the learner may not know the dropped member
	}
	if l.rules.pendingCovers() {
		return true
	}
	l.env.Out.Send(s.Pending.ID, &wire.LeaseReq{Epoch: l.env.Map.Epoch, Sent: l.env.Now,
		PGs: []wire.PGInterval{{PG: s.PG, Interval: s.Interval}}})
	return false
}

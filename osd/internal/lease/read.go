package lease

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// A member may answer reads under a read lease (§11):
//
//   - The primary lends no longer than it holds the leases of all members. So a successor that
//     waits for its own grant (R7) has also waited for every read lease.
//   - After a member is dropped, nothing commits until its read lease has ended.
//   - The lease must be from a map as new as the operation's barrier. A barrier that only the
//     member has met would not stop a fenced client at the primary (I6).
//
// The member counts the lease from when it sent the request.

// readLease is what a member holds.
type readLease struct {
	until   int64
	epoch   wire.Epoch
	askedAt int64
	usedAt  int64
}

// lent is a read lease as the primary counts it.
type lent struct {
	member clustermap.Member
	until  int64
}

// MayRead reports whether this member's lease covers a read with this barrier, and keeps the lease
// renewed for a while.
func (l *Leases) MayRead(barrier wire.Epoch) bool {
	l.read.usedAt = l.env.Now
	return l.rules.readRuns() && l.rules.readCovers(barrier)
}

// HoldsRead reports whether this member has a read lease.
func (l *Leases) HoldsRead() bool { return l.read.until > l.env.Now }

// ReadDue reports whether the read lease is in use and half over.
func (l *Leases) ReadDue() bool {
	e, r := l.env, &l.read
	return r.usedAt > 0 && e.Now-r.usedAt < 2*e.LeaseNs && r.until-e.Now < e.LeaseNs/2
}

// AskRead limits the rate of requests for a read lease. If it returns true, the caller sends one.
func (l *Leases) AskRead() bool {
	if l.env.Now-l.read.askedAt < l.env.ResendNs/10 {
		return false
	}
	l.read.askedAt = l.env.Now
	return true
}

// ReceivedRead records a read lease of ns that was requested at sentAt and lent under epoch.
func (l *Leases) ReceivedRead(sentAt, ns int64, epoch wire.Epoch) {
	l.read.until = max(l.read.until, sentAt+min(ns, l.env.LeaseNs))
	l.read.epoch = max(l.read.epoch, epoch)
}

// Lend gives a member a read lease and returns its length. It is not positive if the primary must
// renew its own leases first.
func (l *Leases) Lend(to *acting.Peer) (ns int64) {
	l.Use()
	ns = l.env.LeaseNs
	for _, q := range l.set.Peers {
		if l.rules.limitsLending(q) {
			ns = min(ns, l.Until(q)-l.env.Now)
		}
	}
	if ns > 0 {
		l.recordLent(to.Member, ns)
	}
	return ns
}

func (l *Leases) recordLent(m clustermap.Member, ns int64) {
	until := l.env.Now + Span(ns)
	for i := range l.lent {
		if l.lent[i].member == m {
			l.lent[i].until = max(l.lent[i].until, until)
			return
		}
	}
	l.lent = append(l.lent, lent{m, until})
}

// running drops the read leases that have ended, and returns the rest.
func (l *Leases) running() []lent {
	l.lent = slices.DeleteFunc(l.lent, func(x lent) bool { return x.until <= l.env.Now })
	return l.lent
}

// AnyLent reports whether a read lease may still be running.
func (l *Leases) AnyLent() bool { return len(l.lent) > 0 }

// BlocksCommit reports whether a dropped member may still answer reads. Current members gave up
// their earlier read leases when they adopted the interval.
func (l *Leases) BlocksCommit() bool {
	return len(l.lent) > 0 && l.rules.blocksCommit()
}

func (l *Leases) droppedMayRead() bool {
	return slices.ContainsFunc(l.running(), func(x lent) bool {
		return !slices.Contains(l.set.InSync, x.member) && !l.env.Map.Ended(x.member)
	})
}

// ReturnRead forgets the read lease of an OSD that left in the current interval, and reports
// whether commits may proceed now. A message from an older interval may predate a newer lease.
func (l *Leases) ReturnRead(from wire.OSDID, interval uint64) bool {
	s := l.set
	if s.Role != acting.Primary || interval != s.Interval || len(l.lent) == 0 || acting.Contains(s.InSync, from) {
		return false
	}
	left := clustermap.Member{ID: from, UUID: l.env.Map.OSDs[from].UUID}
	l.lent = slices.DeleteFunc(l.lent, func(x lent) bool { return x.member == left })
	return true
}

// HandBack tells the new primary that this OSD no longer answers reads, and what it has lent.
func (l *Leases) HandBack() {
	m := &wire.LeaseReleased{PG: l.set.PG, Interval: l.set.Interval}
	for _, x := range l.running() {
		m.Lent = append(m.Lent, wire.Lent{Member: x.member, Ns: x.until - l.env.Now})
	}
	l.env.Out.Send(l.set.Primary, m)
}

// Package loan decides what a client may take from a read replica, by the rules RR1 to RR4 of
// docs/internals/ranks.md. It sends nothing and reads no clock, so that mounts, the simulator and the
// explorer in mds/internal/readreplica all run the same rules.
package loan

import (
	"maps"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/wire"
)

// maxEnded limits the caps whose end a loan remembers. Nothing is borrowed beyond it.
const maxEnded = 1 << 14

// Loan is a client's record of one offer. It is safe for concurrent use.
type Loan struct {
	capID   uint64
	maxCaps int
	zoned   bool

	mu        sync.Mutex
	seq       uint64
	zones     map[wire.Zone]bool // up to wire.MaxZones
	confirmed bool
	borrowed  map[wire.Ino]bool // up to maxCaps, and the rest of the pages that were asked for by then
	ended     map[wire.Ino]bool
}

// Holding is what the client has of an inode.
type Holding struct {
	Cap      bool // any cap
	Borrowed bool // that cap has the id of this loan
	Revoking bool
	InUse    bool // the inode is open, or a request names it
}

// New takes an offer.
func New(m *wire.LoanOffer) *Loan {
	return &Loan{capID: m.CapID, maxCaps: int(m.MaxCaps), zoned: m.Zoned, seq: m.Seq,
		zones: map[wire.Zone]bool{}, borrowed: map[wire.Ino]bool{}, ended: map[wire.Ino]bool{}}
}

// Lent reports whether a cap id is that of the loan. The rank has no record of such a cap, and gets
// no update or release of it.
func (l *Loan) Lent(capID uint64) bool { return capID != 0 && capID == l.capID }

// Notice takes the authority's latest withdrawal, and perhaps a further zone.
func (l *Loan) Notice(m *wire.LoanNotice) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.seq = m.Seq
	if m.Zone != 0 && len(l.zones) < wire.MaxZones {
		l.zones[m.Zone] = true
	}
}

// Confirm notes that the authority has answered a request that was sent after the offer came. So all
// messages about the caps that had ended before then have arrived (RR4).
func (l *Loan) Confirm() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed = true
}

// CapEnded notes that a recorded cap has ended, although messages about it may still be on their way (RR4).
func (l *Loan) CapEnded(ino wire.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.ended) < maxEnded {
		l.ended[ino] = true
	}
}

// Spent reports whether the client has borrowed as many caps as it may.
func (l *Loan) Spent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.borrowed) >= l.maxCaps
}

// MayAsk reports whether the client may ask the replica, and the least Seq that it will accept.
func (l *Loan) MayAsk() (seq uint64, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seq, l.confirmed && len(l.borrowed) < l.maxCaps
}

// Current reports whether a replica knew of every withdrawal that the client knows of (RR3).
func (l *Loan) Current(m *wire.Reply) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	sameDaemon := m.ReplicaSeq>>32 == l.seq>>32
	return sameDaemon && m.ReplicaSeq >= l.seq
}

// Foreign reports whether a reply has inodes, but none in the zones of the loan. The client then asks
// the authority, which adds the zone.
func (l *Loan) Foreign(m *wire.Reply) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	foreign := false
	for i := range m.Entries {
		if st := m.Entries[i].Stat; st != nil {
			if l.covers(st) {
				return false
			}
			foreign = true
		}
	}
	return foreign
}

func (l *Loan) covers(st *wire.InodeStat) bool {
	return st.Cap != nil && (!l.zoned || l.zones[wire.ZoneOf(st.Cap)])
}

// Borrow takes an inode from a current reply, and returns it with the cap id of the loan. It returns
// nil if the authority would not revoke that cap (RR2), or may be talking about another (RR4).
func (l *Loan) Borrow(st *wire.InodeStat, has Holding) *wire.InodeStat {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case !l.covers(st) || has.Revoking:
		return nil
	case has.Borrowed: // a listing may have left out its inline data
	case has.Cap || has.InUse || l.ended[st.Ino] || len(l.ended) >= maxEnded:
		return nil
	}
	l.borrowed[st.Ino] = true
	lent := *st
	lent.Cap = new(*st.Cap)
	lent.Cap.ID = l.capID
	return &lent
}

// Return gives the messages that end the loan.
func (l *Loan) Return(holding func(wire.Ino) Holding) (list []*wire.LoanReturn) {
	l.mu.Lock()
	borrowed := slices.Sorted(maps.Keys(l.borrowed))
	l.mu.Unlock()
	held := slices.DeleteFunc(borrowed, func(ino wire.Ino) bool {
		// If a reply has replaced the cap by a smaller one, the borrowed bits last until their revoke ends.
		has := holding(ino)
		return !has.Borrowed && !has.Revoking
	})
	for ; len(held) > wire.MaxReturned; held = held[wire.MaxReturned:] {
		list = append(list, &wire.LoanReturn{Inos: held[:wire.MaxReturned]})
	}
	return append(list, &wire.LoanReturn{Inos: held, Last: true})
}

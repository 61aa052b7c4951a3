package sessions

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// An evicted client returns with a new session. A ReclaimState lets that one finish the old one's
// work on the inodes that no other client has used since (K3). None of it is journaled: without it
// the client reports the work as lost.

const (
	maxReclaimStates = 256
	maxApplied       = 8192 // completed requests of one ReclaimState
	maxClaims        = 1 << 17
	reclaimStateNs   = 24 * 3600e9
)

// ReclaimState is what a rank remembers of an evicted session.
type ReclaimState struct {
	Inos InoRange

	instance wire.Instance
	applied  []wire.AppliedRequest
	until    int64
	taken    bool
}

// InoRange is the unused part of the inode numbers that were delegated to a session.
type InoRange struct{ Next, End wire.Ino }

// Has reports whether ino is among them.
func (r InoRange) Has(ino wire.Ino) bool { return ino >= r.Next && ino < r.End }

// Rights are what the client's new session may take back on an inode.
type Rights uint8

// The evicted session was the only one to have these.
const (
	Data    Rights = 1 << iota // the content of a file
	Locks                      // its file locks
	Entries                    // the delegation of a directory
)

// claim has no rights once another client has used its inode.
type claim struct {
	state  *ReclaimState
	rights Rights
}

func (t *Table) keepReclaimState(s *Session) {
	if s.Done.Len() > maxApplied {
		return
	}
	l := &ReclaimState{Inos: s.Inos, instance: s.Instance, until: t.Env.Now + reclaimStateNs}
	for _, done := range s.Done.Records() {
		l.applied = append(l.applied, wire.AppliedRequest{Tid: done.Tid, Ino: done.Ino})
	}
	if t.reclaimStates = append(t.reclaimStates, l); len(t.reclaimStates) > maxReclaimStates {
		t.reclaimStates[0].until = 0
		t.expireReclaimStates()
	}
}

func (t *Table) expireReclaimStates() {
	expired := func(l *ReclaimState) bool { return l.until <= t.Env.Now }
	if slices.ContainsFunc(t.reclaimStates, expired) {
		t.reclaimStates = slices.DeleteFunc(t.reclaimStates, expired)
		maps.DeleteFunc(t.claims, func(_ wire.Ino, c claim) bool { return expired(c.state) })
	}
}

// ReclaimStateOf returns that of an evicted session, or nil.
func (t *Table) ReclaimStateOf(id uint64) *ReclaimState {
	if i := slices.IndexFunc(t.reclaimStates, func(l *ReclaimState) bool { return l.instance.Nonce == id }); i >= 0 {
		return t.reclaimStates[i]
	}
	return nil
}

// previous returns the id of the client's last session, if that had the same key; else 0.
func (m OpenRequest) previous() uint64 {
	if m.Identity.Bind(m.Previous) != m.Previous {
		return 0
	}
	return m.Previous.Nonce
}

// fencePrevious reports whether the client's last session is fenced, and starts that if not. Another
// rank may have evicted it. The map must show the fence, because it tells who asked for it.
func (t *Table) fencePrevious(m OpenRequest) bool {
	if old := t.Get(m.previous()); old != nil && !old.Closed() {
		t.Evict(old, "its client has opened a new session")
		return false
	}
	l := t.ReclaimStateOf(m.previous())
	return l == nil || t.Env.Blocklisted(l.instance)
}

// voidPrevious ends the caps of the client's last session, and reports whether that is done.
func (t *Table) voidPrevious(m OpenRequest) bool {
	old := t.Find(m.previous())
	if old == nil || old.state != Dead {
		return true
	}
	if !old.voided {
		old.voided = true
		t.Caps.Void(old)
	}
	return !old.Busy()
}

// inherit ends the wait for the caches of the last session (K2), and gives its state to s. An
// operator's fence is meant to stop that session's writes for good.
func (t *Table) inherit(s *Session, m OpenRequest) {
	if old := t.Find(m.previous()); old != nil && old.state == Dead {
		t.quietFor = slices.DeleteFunc(t.quietFor, func(q *Session) bool { return q == old })
		if t.Quiet() && len(t.quietFor) == 0 {
			t.quietUntil = t.Env.Now
			t.CheckAt(t.quietUntil)
		}
		if old.Caps.Len() == 0 {
			old.LastRenew, old.unknownCaps = t.Env.Now-t.Times.Silence(), false
			t.closeFenced()
		}
	}
	if l := t.ReclaimStateOf(m.previous()); l != nil && !l.taken && !t.fencedByOperator(l.instance) {
		s.Reclaim, l.taken, l.until = l, true, t.Env.Now+t.Times.Autoclose()
	}
}

// Claim adds to the rights of an evicted session, which may be nil.
func (t *Table) Claim(l *ReclaimState, ino wire.Ino, r Rights) {
	if c := t.claims[ino]; c.state == l {
		r |= c.rights
	}
	if l != nil && len(t.claims) < maxClaims {
		t.claims[ino] = claim{l, r}
	}
}

// DropClaims ends all claims, since this rank does not see what happens to exported inodes.
func (t *Table) DropClaims() { clear(t.claims) }

// Use notes that a client reads, changes or locks in, which may be nil.
func (t *Table) Use(client uint64, in *cache.Inode) {
	if len(t.claims) == 0 || in == nil {
		return
	}
	var own *ReclaimState
	if s := t.byID[client]; s != nil {
		own = s.Reclaim
	}
	if c := t.claims[in.Ino()]; c.state != nil && c.state != own {
		t.claims[in.Ino()] = claim{state: c.state}
	}
	if dir := in.Parent(); dir != nil {
		if c := t.claims[dir.Ino()]; c.rights&Entries == 0 || c.state == own {
			return
		} else if len(t.claims) < maxClaims {
			t.claims[in.Ino()] = claim{state: c.state}
		} else {
			delete(t.claims, dir.Ino())
		}
	}
}

// MayReclaim reports whether s has inherited a right that still stands.
func (t *Table) MayReclaim(s *Session, ino wire.Ino, r Rights) bool {
	c := t.claims[ino]
	return c.state == s.Reclaim && c.rights&r != 0
}

// UsedByOthers reports that of an entry of a directory whose Entries s may reclaim. in may be nil.
func (t *Table) UsedByOthers(s *Session, in *cache.Inode) bool {
	if in == nil {
		return false
	}
	c, known := t.claims[in.Ino()]
	return known && (c.state != s.Reclaim || c.rights == 0)
}

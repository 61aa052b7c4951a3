package sessions

import (
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// ReasonFenced is why a client on the blocklist is refused or evicted.
const ReasonFenced = "the instance is fenced"

// reasonSuccessor begins the reason of a fence that ends no session. Ranks of every release write it.
const reasonSuccessor = "its mount process died and has a successor"

const (
	// reasonOperator begins the reason of a fence that leaves nothing to reclaim.
	reasonOperator         = "operator"
	reasonRejectedMetadata = reasonOperator + " has chosen another copy of the metadata"
	reasonRejectedData     = "another copy of some file data was chosen"
)

// FencedCaps are the caps that a fence takes back: writes, and reads from the OSDs. The others
// let the client's kernel answer from its cache, and end only with its silence (K2).
const FencedCaps = caps.AnyWrite | caps.FileAppend | caps.FileRd | caps.FileLazy

// Evict asks the monitors to fence a session. It keeps what it holds until they have.
func (t *Table) Evict(s *Session, why string) {
	if !s.Ending() {
		s.evictReason = why
		t.on(s, sessiontable.OnEviction)
	}
}

func (t *Table) askForFence(s *Session) {
	why := s.evictReason
	t.evictions++
	t.Trace.Add(0, s, trace.Event{Kind: "evict", What: why})
	t.Env.Warnf("session %v (%s): evicted: %s", s.Instance, s.Host, why)
	t.Send(s, 0, 0, &wire.Evicted{Reason: why})
	s.unrecovered = t.Env.State < clustermap.RankActive
	s.untracked = t.Absences.untracked(s)
	t.Caps.EndGrants(s)
	t.Requests.Kill(s)
	t.Host.Blocklist(s.Instance, why+" ("+s.Mount()+")")
	t.Host.Hangup(s.ID())
}

// EvictBlocklisted evicts the sessions that `blocklist add` has named. A fence that another rank has
// asked for does not count: it may be that of a mount process whose successor is about to resume.
func (t *Table) EvictBlocklisted() {
	for _, s := range t.order {
		if s.Alive() && t.fencedByOperator(s.Instance) {
			t.Evict(s, ReasonFenced)
		}
	}
	t.retryOpens()
}

// EvictedElsewhere reports whether another rank has evicted the client of a session. That may have cost the client
// an earlier change, so its reclaim must decide on the changes that are still on their way here.
func (t *Table) EvictedElsewhere(s *Session) bool {
	return t.Env.Blocklisted(s.Instance) && !strings.HasPrefix(t.Env.OSDMap.Blocklist[s.Instance].Reason, reasonSuccessor)
}

// EvictAfterRevival evicts the sessions of the journal if they may cache what a revival has rejected. Their
// reconnect would be believed, and they would keep their caches.
func (t *Table) EvictAfterRevival(rejected clustermap.Rejection) {
	why := reasonRejectedData
	switch rejected {
	case clustermap.RejectedNothing:
		return
	case clustermap.RejectedMetadata:
		why = reasonRejectedMetadata
		t.Absences.commit(&record.Claims{Floor: t.Store.Barrier()}) // for the sessions that were fenced before
	}
	for _, s := range t.All() {
		t.Evict(s, why)
	}
}

func (t *Table) fencedByOperator(i wire.Instance) bool {
	return t.Env.OSDMap != nil && strings.HasPrefix(t.Env.OSDMap.Blocklist[i].Reason, reasonOperator)
}

// Evictions counts the evicted sessions.
func (t *Table) Evictions() uint64 { return t.evictions }

// Blocklisted completes an eviction. Everything granted from here on carries the epoch as a barrier.
func (t *Table) Blocklisted(instance wire.Instance, epoch wire.Epoch) {
	t.Store.RaiseBarrier(epoch)
	s := t.byID[instance.Nonce]
	if s == nil || s.Instance != instance || s.State() != Evicting && (!s.Alive() || s.resume == nil) {
		return
	}
	t.announceBarrier()
	if s.Alive() {
		t.shedAndResume(s)
		return
	}
	if t.on(s, sessiontable.OnFence) {
		s.fence = epoch
		t.advance(s)
	}
}

// announceBarrier sends all sessions a new barrier, because the grant of a file lock has no barrier
// of its own (K1). Evictions that share an epoch share these messages.
func (t *Table) announceBarrier() {
	if t.announced == t.Store.Barrier() {
		return
	}
	t.announced = t.Store.Barrier()
	t.Env.Work(len(t.order))
	for _, s := range t.order {
		if s.Alive() {
			t.Send(s, 0, 0, &wire.RenewAck{Barrier: t.announced})
		}
	}
}

// BeginLockTerm notes that s may have got a delegation of file locks now, or may yet get one from the rank's
// previous holder. A host that is cut off hears of no fence, so its eviction frees nothing before the
// term is over, whatever has caused it (K4).
func (t *Table) BeginLockTerm(s *Session) {
	s.termEnd = max(t.Env.Now, t.FormerLeaseEnd) + sessiontable.WithDrift(wire.LockTermNs)
}

// endLockTerm notes that the client has dropped its delegations, to reconnect or to open a new session.
func (t *Table) endLockTerm(s *Session) {
	s.termEnd = 0
	t.arm(s)
}

// recordAbsence journals what the client of a fenced session may reclaim.
func (t *Table) recordAbsence(s *Session) {
	t.Absences.begin(s, s.fence)
	if s.Caps.Len() > env.TurnWork || s.holdsCache() {
		// The close is journaled later, because a successor must wait for this kernel too. It will
		// refuse a reconnect, since its maps have the fence.
		t.on(s, sessiontable.OnDurable)
		return
	}
	s.closedAt = t.journalClose(s)
	t.Log.WhenDurable(s.closedAt, func() { t.on(s, sessiontable.OnDurable) })
}

// holdsCache reports whether s has something that a fence does not take back.
func (s *Session) holdsCache() bool {
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		if rec.Issued&^(FencedCaps|caps.Pin) != 0 {
			return true
		}
	}
	return s.Leases.Len() > 0 || s.life.Caches == sessiontable.CachesAnything || s.Borrows
}

// release gives the write caps and file locks of a fenced session to others.
func (t *Table) release(s *Session) {
	t.remove(s)
	t.fenced = append(t.fenced, s)
	t.fencedByID[s.ID()] = s
	t.Locks.DropAll(s, s.closedAt)
	t.Caps.Fence(s)
	t.forgetIfEmpty(s)
	s.closedAt = 0 // if it is still there, a segment head may come to list it
	t.retryOpens()
}

// forgetIfEmpty ends a fenced session if its present jobs leave it nothing.
func (t *Table) forgetIfEmpty(s *Session) {
	t.Then(s, func() {
		if s.Caps.Len() == 0 && !s.holdsCache() {
			t.on(s, sessiontable.OnEmptied)
		}
	})
}

func (t *Table) forget(s *Session) {
	t.fenced = withMember(t.fenced, s, false)
	delete(t.fencedByID, s.ID())
	if s.closedAt == 0 {
		t.journalClose(s)
	}
}

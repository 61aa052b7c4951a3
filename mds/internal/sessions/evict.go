package sessions

import (
	"cmp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// ReasonFenced is why a client on the blocklist is refused or evicted.
const ReasonFenced = "the instance is fenced"

// FencedCaps are the caps that a fence takes back: writes, and reads from the OSDs. The others
// let the client's kernel answer from its cache, and end only with its silence (K2).
const FencedCaps = caps.AnyWrite | caps.FileAppend | caps.FileRd | caps.FileLazy

// Evict asks the monitors to fence a session. It keeps what it holds until they have.
func (t *Table) Evict(s *Session, why string) {
	if s.Ending() {
		return
	}
	t.evictions++
	t.Trace.Add(0, s, trace.Event{Kind: "evict", What: why})
	t.Env.Warnf("session %v (%s): evicted: %s", s.Instance, s.Host, why)
	t.Send(s, 0, 0, &wire.Evicted{Reason: why})
	s.unknownCaps = s.state == Reconnecting && !s.Declared
	s.unrecovered = t.Env.State < clustermap.RankActive
	s.untracked = t.Absences.untracked(s)
	s.state, s.evictReason = Evicting, why
	t.EachCap(s, func(rec *caps.Record) { rec.Stale = true })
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

func (t *Table) fencedByOperator(i wire.Instance) bool {
	return t.Env.OSDMap != nil && strings.HasPrefix(t.Env.OSDMap.Blocklist[i].Reason, "operator")
}

// Evictions counts the evicted sessions.
func (t *Table) Evictions() uint64 { return t.evictions }

// Blocklisted completes an eviction. Everything granted from here on carries the epoch as a barrier.
func (t *Table) Blocklisted(instance wire.Instance, epoch wire.Epoch) {
	t.Store.RaiseBarrier(epoch)
	s := t.byID[instance.Nonce]
	if s == nil || s.Instance != instance || s.state != Evicting && (!s.Alive() || s.resume == nil) {
		return
	}
	t.Env.Work(len(t.order))
	for _, other := range t.order {
		if other.Alive() { // the grant of a file lock has no barrier of its own (K1)
			t.Send(other, 0, 0, &wire.RenewAck{Barrier: t.Store.Barrier()})
		}
	}
	if s.Alive() {
		t.shedAndResume(s)
		return
	}
	s.lockTerm.fence = cmp.Or(s.lockTerm.fence, epoch)
	s.lockTerm.fenced = true
	t.releaseAfterTerm(s)
}

// release gives the write caps and file locks of a fenced session to others.
func (t *Table) release(s *Session, epoch wire.Epoch) {
	t.Absences.begin(s, epoch)
	if s.Caps.Len() > env.TurnWork || s.mayCache() {
		// The close is journaled later, because a successor must wait for this kernel too. It will
		// refuse a reconnect, since its maps have the fence.
		t.fence(s, 0)
		return
	}
	pos := t.journalClose(s)
	t.Log.WhenDurable(pos, func() { t.fence(s, pos) })
}

// mayCache reports whether the client's kernel may show something without asking.
func (s *Session) mayCache() bool {
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		if rec.Issued&^(FencedCaps|caps.Pin) != 0 {
			return true
		}
	}
	return s.Leases.Len() > 0 || s.unknownCaps || s.Borrows
}

func (t *Table) fence(s *Session, closed journal.Pos) {
	if s.state == Dead {
		return
	}
	t.remove(s)
	t.fenced, t.fencedByID[s.ID()] = append(t.fenced, s), s
	t.Locks.DropAll(s, closed)
	t.Caps.Fence(s)
	listed := closed == 0 || s.Busy() // the journal has it, or a segment head may come to list it
	t.Then(s, func() {
		if !s.mayCache() {
			t.forgetFenced(s)
			if listed {
				t.journalClose(s)
			}
		}
	})
	t.CheckAt(s.LastRenew + t.Times.Silence())
	t.retryOpens()
}

func (t *Table) forgetFenced(s *Session) {
	t.fenced = slices.DeleteFunc(t.fenced, func(other *Session) bool { return other == s })
	delete(t.fencedByID, s.ID())
}

// closeFenced closes the fenced sessions whose kernels have forgotten everything.
func (t *Table) closeFenced() {
	for _, s := range slices.Clone(t.fenced) {
		due := s.LastRenew + t.Times.Silence()
		if s.unknownCaps {
			due = max(due, t.quietUntil)
		}
		if s.expired || !t.reached(due) {
			continue
		}
		s.expired = true
		t.Caps.DropAll(s)
		t.Then(s, func() {
			t.forgetFenced(s)
			t.journalClose(s)
		})
	}
}

// BeginQuiet forbids changes until s, whose caps are unknown, has forgotten them (section 6). Its
// session was last renewed no later than grace after since.
func (t *Table) BeginQuiet(s *Session, since, grace int64) {
	t.quietFor = append(t.quietFor, s)
	t.quietUntil = max(t.quietUntil, since+t.Times.Silence()+withDrift(grace))
	t.CheckAt(t.quietUntil)
}

// Quiet reports whether changes are forbidden, and QuietUntil for how long.
func (t *Table) Quiet() bool       { return t.Env.Now < t.quietUntil }
func (t *Table) QuietUntil() int64 { return t.quietUntil }

// AfterQuiet calls wake when the current quiet period ends.
func (t *Table) AfterQuiet(wake func()) { t.afterQuiet = append(t.afterQuiet, wake) }

func (t *Table) endQuiet() {
	if t.quietUntil == 0 || !t.reached(t.quietUntil) {
		return
	}
	for _, wake := range t.afterQuiet {
		wake()
	}
	t.quietUntil, t.quietFor, t.afterQuiet = 0, nil, nil
	t.Host.QuietEnded()
}

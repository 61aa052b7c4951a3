package sessions

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Stage is how far a revoke has escalated (4.7).
type Stage int

// A revoke is repeated at half its deadline R. At R its client is evicted, unless it is silent and
// holds only what silence takes back: evicting that one would free nothing sooner.
const (
	Sent Stage = iota
	Repeated
	Overdue
)

func (s Stage) String() string { return [...]string{"asked", "asked twice", "silent"}[s] }

// Revoke is an unanswered revoke of a cap or lease.
type Revoke[T comparable] struct {
	Of      T
	Since   int64
	renewed int64 // when its client first renewed after the deadline; 0: not yet
}

// Holder describes the client that must answer a revoke. The zero Holder is unknown.
type Holder struct {
	Known, Open, Evicted bool
	LastRenew            int64
	NeedsFence           bool // only a fence can take back what it holds (K2)
}

// RevokeHost is what Revokes needs from its rank.
type RevokeHost[T comparable] interface {
	// Pending reports whether the revoke of that time is still unanswered. Redate changes its time.
	Pending(of T, since int64) bool
	Redate(of T, since int64)
	Holder(of T) Holder
	Repeat(of T)
	Evict(of T)
	// Seize takes back what needs no fence, and reports whether that was all.
	Seize(of T) bool
	JournalLagged(since int64) bool
	PGInactive(pg wire.PGID) bool
}

// Revokes makes every wait for a client end. Answered revokes are dropped when their turn comes.
type Revokes[T comparable] struct {
	host                  RevokeHost[T]
	deadlineNs, silenceNs int64
	stages                [Overdue + 1][]Revoke[T] // the first two by time
	blocked               map[T]blockedFlush
}

type blockedFlush struct {
	pg      wire.PGID
	checked int64
}

// NewRevokes takes the deadline R, and the silence after which a client's kernel has forgotten all.
func NewRevokes[T comparable](host RevokeHost[T], deadlineNs, silenceNs int64) *Revokes[T] {
	return &Revokes[T]{host: host, deadlineNs: deadlineNs, silenceNs: silenceNs, blocked: map[T]blockedFlush{}}
}

// Add tracks a revoke from the given stage on.
func (r *Revokes[T]) Add(s Stage, of T, since int64) {
	r.stages[s] = append(r.stages[s], Revoke[T]{Of: of, Since: since})
}

// Pending yields the unanswered revokes by stage.
func (r *Revokes[T]) Pending(yield func(Stage, Revoke[T]) bool) {
	for s, list := range r.stages {
		for _, v := range list {
			if r.host.Pending(v.Of, v.Since) && !yield(Stage(s), v) {
				return
			}
		}
	}
}

// Block records a client's report that its flush waits for a PG.
func (r *Revokes[T]) Block(of T, pg wire.PGID, now int64) { r.blocked[of] = blockedFlush{pg, now} }

// Unblock forgets that report.
func (r *Revokes[T]) Unblock(of T) {
	if len(r.blocked) > 0 {
		delete(r.blocked, of)
	}
}

// BlockedBy returns the reported PG.
func (r *Revokes[T]) BlockedBy(of T) (wire.PGID, bool) {
	b, ok := r.blocked[of]
	return b.pg, ok
}

// Deadline returns when the next revoke changes its stage, or 0.
func (r *Revokes[T]) Deadline() int64 { return timer.Earliest(r.due(Sent), r.due(Repeated)) }

func (r *Revokes[T]) due(s Stage) int64 {
	if len(r.stages[s]) == 0 {
		return 0
	}
	return r.stages[s][0].Since + r.deadlineNs*int64(s+1)/2
}

// Tick escalates what is due, and returns when to call it again, or 0.
func (r *Revokes[T]) Tick(now int64) (next int64) {
	next = r.escalate(Sent, now, func(v Revoke[T]) {
		r.host.Repeat(v.Of)
		r.Add(Repeated, v.Of, v.Since)
	})
	next = timer.Earliest(next, r.pauseBlocked(now))
	next = timer.Earliest(next, r.escalate(Repeated, now, func(v Revoke[T]) { r.expire(v, now) }))
	keep := r.stages[Overdue][:0]
	for _, v := range r.stages[Overdue] {
		if r.host.Pending(v.Of, v.Since) && !r.endOverdue(&v, now) {
			keep = append(keep, v)
			silent := r.host.Holder(v.Of).LastRenew + r.silenceNs
			next = timer.Earliest(next, min(max(silent, now+r.deadlineNs/20), now+r.deadlineNs/4))
		}
	}
	r.stages[Overdue] = keep
	return next
}

func (r *Revokes[T]) escalate(s Stage, now int64, step func(Revoke[T])) (next int64) {
	for ; len(r.stages[s]) > 0; r.stages[s] = r.stages[s][1:] {
		if v := r.stages[s][0]; r.host.Pending(v.Of, v.Since) {
			if r.due(s) > now {
				break
			}
			step(v)
		}
	}
	return r.due(s)
}

// pauseBlocked stops the clock of a revoke while the PG that its flush needs is inactive. The client
// cannot answer, and evicting it would help nobody. This is checked 20 times per deadline.
func (r *Revokes[T]) pauseBlocked(now int64) (next int64) {
	if len(r.blocked) == 0 {
		return 0
	}
	for i := range r.stages[Repeated] {
		v := &r.stages[Repeated][i]
		if b, ok := r.blocked[v.Of]; ok && r.host.Pending(v.Of, v.Since) {
			if r.host.PGInactive(b.pg) {
				v.Since += now - b.checked
				r.host.Redate(v.Of, v.Since)
			}
			r.Block(v.Of, b.pg, now)
			next = now + r.deadlineNs/20
		}
	}
	slices.SortStableFunc(r.stages[Repeated], func(a, b Revoke[T]) int { return cmp.Compare(a.Since, b.Since) })
	return next
}

func (r *Revokes[T]) expire(v Revoke[T], now int64) {
	switch h := r.host.Holder(v.Of); {
	case !h.Known || h.Evicted:
	case r.extend(v, h, now):
		return
	case h.NeedsFence || h.LastRenew > v.Since:
		r.host.Evict(v.Of)
	}
	r.Add(Overdue, v.Of, v.Since)
}

// extend restarts the deadline if the journal lagged while it ran. The revoke may still be queued
// behind a reply that waits for the journal, and the client's flush needs the same OSDs. A client
// that does not renew its session gets no extension.
func (r *Revokes[T]) extend(v Revoke[T], h Holder, now int64) bool {
	if !r.host.JournalLagged(v.Since) || !h.Open {
		return false
	}
	r.host.Redate(v.Of, now)
	r.Add(Sent, v.Of, now)
	return true
}

// endOverdue reports whether v is settled, usually by its client's silence (K2), or restarted.
func (r *Revokes[T]) endOverdue(v *Revoke[T], now int64) bool {
	h := r.host.Holder(v.Of)
	if v.renewed == 0 && h.LastRenew > v.Since+r.deadlineNs {
		v.renewed = h.LastRenew
	}
	switch {
	case !h.Known || now > v.Since && r.extend(*v, h, now):
		return true
	case v.renewed != 0 && h.Open: // its answer may be right behind the renewal
		if now >= v.renewed+r.deadlineNs/2 {
			r.host.Evict(v.Of)
		}
	case h.NeedsFence && now >= v.Since+r.deadlineNs: // the revoke was widened since
		r.host.Evict(v.Of)
	}
	return now >= h.LastRenew+r.silenceNs && r.host.Seize(v.Of)
}

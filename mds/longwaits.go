package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

// Limits of LongWaits.
const (
	longWaitNs      = 100e6
	maxLongWaits    = 24 // of each kind
	maxLongBlockers = 8
)

// LongWaits is the part of Why that has waited longest, for tools that ask again and again. Why
// explains every wait, which costs too much with hundreds of clients.
func (r *Rank) LongWaits() []Wait {
	defer r.explain.Remember()()
	out := []Wait{}
	if on := r.Resolving(); len(on) > 0 {
		out = append(out, r.waitOfStart(on))
	}
	parked, answers := r.requests.Internals(), []Wait{}
	for _, s := range r.sessions.All() {
		parked = append(parked, r.requests.Parked(s)...)
		answers = append(answers, r.heldAnswers(s, maxLongWaits-len(answers))...)
	}
	// Waits for file locks may last for days, and must not crowd out the others.
	var forLocks, others []*request.Request
	for _, q := range parked {
		if q.Reason == request.WaitFileLock {
			forLocks = append(forLocks, q)
		} else {
			others = append(others, q)
		}
	}
	began := (*request.Request).Began
	for _, q := range slices.Concat(oldest(others, r.env.Now, began), oldest(forLocks, r.env.Now, began)) {
		w := r.waitOf(q)
		if q.IsInternal() {
			w.Who = r.migrator.Initiator(q)
		}
		out = append(out, w)
	}
	out = append(out, answers...)
	type revoke struct {
		issuer.Revoke
		stage issuer.Stage
	}
	var revokes []revoke
	for stage, v := range r.caps.Revokes.Pending {
		if r.env.Now-v.Since >= longWaitNs {
			revokes = append(revokes, revoke{v, stage})
		}
	}
	for _, v := range oldest(revokes, r.env.Now, func(v revoke) int64 { return v.Since }) {
		out = append(out, r.waitOfAsk(&v.Revoke, v.stage))
	}
	for i := range out {
		w := &out[i]
		w.On = w.On[:min(len(w.On), maxLongBlockers)]
		for _, on := range w.On {
			w.For = append(w.For, on.Text)
		}
	}
	return out
}

// oldest returns the longest of the long waits in list, which it reorders.
func oldest[T any](list []T, now int64, since func(T) int64) []T {
	list = slices.DeleteFunc(list, func(w T) bool { return now-since(w) < longWaitNs })
	slices.SortStableFunc(list, func(a, b T) int { return cmp.Compare(since(a), since(b)) })
	return list[:min(len(list), maxLongWaits)]
}

package author

import "github.com/capstan-fs/capstan/client/internal/lock"

// maxReached limits the sessions that Reached tells apart. Beyond it, all so far count as one.
const maxReached = 1024

// Reached has the latest change of each user's session that the cluster is known to have. No reclaim can
// take that back, and it may have destroyed the source of earlier writes. The zero value is ready for use.
type Reached struct {
	mu     lock.Leaf
	latest map[Author]Order // without threads
}

// Note records a change that has taken effect.
func (r *Reached) Note(by Author, at Order) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil {
		r.latest = map[Author]Order{}
	}
	if len(r.latest) == maxReached {
		var all Order
		for _, latest := range r.latest {
			all = max(all, latest)
		}
		r.latest = map[Author]Order{{UID: AnyUser}: all}
	}
	by.Thread = 0
	r.latest[by] = max(r.latest[by], at)
}

// Beyond reports whether a change of the same session, from the given point on, has taken effect.
func (r *Reached) Beyond(by Author, at Order) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, latest := range r.latest {
		if latest >= at && by.resembles(other) {
			return true
		}
	}
	return false
}

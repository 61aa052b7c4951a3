package author

import "github.com/capstan-fs/capstan/client/internal/lock"

// maxReached limits the sessions that Reached tells apart. Beyond it, all so far count as one.
const maxReached = 1024

// Reached has the latest changes of each user's session that the cluster is known to have. No reclaim can
// take those back, and they may have destroyed the source of earlier writes. The zero value is ready for use.
type Reached struct {
	mu     lock.Leaf
	latest map[Author]progress // without threads
}

type progress struct {
	change  Order
	removal Order // a deletion, truncation or replacement of a file
}

func (a progress) and(b progress) progress {
	return progress{change: max(a.change, b.change), removal: max(a.removal, b.removal)}
}

// Note records a change that has taken effect.
func (r *Reached) Note(by Author, at Order) { r.note(by, progress{change: at}) }

// NoteRemoval is Note for a change that has deleted, truncated or replaced a file.
func (r *Reached) NoteRemoval(by Author, at Order) { r.note(by, progress{change: at, removal: at}) }

func (r *Reached) note(by Author, reached progress) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.latest == nil {
		r.latest = map[Author]progress{}
	}
	if len(r.latest) == maxReached {
		var all progress
		for _, latest := range r.latest {
			all = all.and(latest)
		}
		r.latest = map[Author]progress{{UID: AnyUser}: all}
	}
	by.Thread = 0
	r.latest[by] = r.latest[by].and(reached)
}

// Beyond reports whether a change of the same session, from the given point on, has taken effect.
func (r *Reached) Beyond(by Author, at Order) bool {
	return r.has(func(other Author, latest progress) bool { return latest.change >= at && by.Resembles(other) })
}

// RemovalBeyond reports whether a removal by the same user or session, from the given point on, has taken effect.
func (r *Reached) RemovalBeyond(by Author, at Order) bool {
	return r.has(func(other Author, latest progress) bool { return latest.removal >= at && by.SharesUserOrSession(other) })
}

func (r *Reached) has(match func(Author, progress) bool) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for other, latest := range r.latest {
		if match(other, latest) {
			return true
		}
	}
	return false
}

package mds

import (
	"slices"
	"unsafe"

	"github.com/capstan-fs/capstan/mds/internal/record"
)

// A session's completed set grows until the client acknowledges its oldest request. While the rank
// has not finished that request, the session's updates are throttled at its share of memory.
// Otherwise the client is at fault, and is evicted after maxDone more.
const (
	maxDone = 150_000
	minDone = 1024 // the smallest share
)

// completedShare divides a sixteenth of the cache's size among the sessions.
func (r *Rank) completedShare() int {
	all := int(r.cache.Limit() / 16 / int64(unsafe.Sizeof(record.Completed{})))
	return min(max(all/max(len(r.order), 1), minDone), maxDone/2)
}

// oldestUnfinished reports whether the client cannot acknowledge its oldest request yet.
func (s *session) oldestUnfinished() bool {
	return s.Queued() > 0 ||
		slices.ContainsFunc(s.parked, func(q *request) bool { return q.Tid <= s.oldest }) ||
		s.UnsafeUpTo(s.oldest)
}

// complete adds a request or flush to the completed set.
func (s *session) complete(d record.Completed) {
	s.done, s.newestDone = append(s.done, d), max(s.newestDone, d.Tid)
	if len(s.done) > maxDone/2 && s.oldestUnfinished() {
		s.excusedDone = len(s.done) // flushes cannot be throttled
	}
}

func (s *session) withholdsAcks() bool { return len(s.done) > maxDone+s.excusedDone }

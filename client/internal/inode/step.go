package inode

import (
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/timeouts"
)

// maxSteps ends a climb through steps that renames have joined into a ring.
const maxSteps = 256

// Step is how the kernel last walked to a directory. Its methods need no lock.
type Step struct {
	from       atomic.Pointer[Step] // of the parent
	fromClosed atomic.Bool
	until      atomic.Int64 // a walk that comes later looks the directory up again
}

// Take records a lookup in the parent, which a squashed root may search unless closed is set.
func (s *Step) Take(parent *Step, closed bool, now int64) {
	s.from.Store(parent)
	s.fromClosed.Store(closed)
	s.until.Store(now + timeouts.Timeout)
}

// BelowClosed reports whether the kernel has lately walked all the way to the directory from one that is closed.
func (s *Step) BelowClosed(now int64) bool {
	for n := 0; n < maxSteps && s != nil && now < s.until.Load(); n++ {
		if s.fromClosed.Load() {
			return true
		}
		s = s.from.Load()
	}
	return false
}

package leash

import (
	"path"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func init() { testkit.Supervise(waitSupervisor{}) }

// waitSupervisor ends the waits of package testkit at the deadlines that Hold sets.
type waitSupervisor struct{}

// Deadline is that of the test, or else of the nearest test above it that has one.
func (waitSupervisor) Deadline(t testing.TB) (time.Time, bool) {
	mu.Lock()
	defer mu.Unlock()
	for name := t.Name(); name != "."; name = path.Dir(name) {
		if l := leashes[name]; l != nil && !l.ends.IsZero() {
			return l.ends, true
		}
	}
	return time.Time{}, false
}

// GiveUp keeps goroutine dumps only for a test's first failure. A later wait, as in a cleanup,
// would replace them after their processes have ended.
func (waitSupervisor) GiveUp(t testing.TB, format string, args ...any) {
	t.Helper()
	if t.Failed() {
		t.Fatalf(format, args...)
	}
	Timeoutf(t, format, args...)
}

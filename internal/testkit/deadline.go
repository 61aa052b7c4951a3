package testkit

import (
	"flag"
	"testing"
	"time"
)

const (
	// reportTime is kept back from a deadline, so that a test can say what it has waited for.
	reportTime = 10 * time.Second
	unlimited  = 365 * 24 * time.Hour
)

// Supervisor gives each test a deadline of its own.
type Supervisor interface {
	// Deadline returns false for a test that has none.
	Deadline(t testing.TB) (time.Time, bool)
	// GiveUp ends a test as Fatalf does. It may collect evidence first.
	GiveUp(t testing.TB, format string, args ...any)
}

type unsupervised struct{}

func (unsupervised) Deadline(testing.TB) (time.Time, bool) { return time.Time{}, false }

func (unsupervised) GiveUp(t testing.TB, format string, args ...any) {
	t.Helper()
	t.Fatalf(format, args...)
}

var (
	supervisor Supervisor = unsupervised{}
	started               = time.Now()
)

// Supervise sets the supervisor of this process, before its first test.
func Supervise(s Supervisor) { supervisor = s }

// TimeLeft is how long the test may still wait. It is the limit for a select, a context or a child
// process that only a fault makes hang.
func TimeLeft(t testing.TB) time.Duration {
	left := leftOfRun(t)
	if deadline, ok := supervisor.Deadline(t); ok {
		left = min(left, time.Until(deadline)-reportTime)
	}
	return left
}

// leftOfRun reads go test's -timeout. T.Deadline is not in testing.TB, so wrappers of a test lack it.
func leftOfRun(t testing.TB) time.Duration {
	limit := flag.Lookup("test.timeout").Value.(flag.Getter).Get().(time.Duration)
	if _, isBenchmark := t.(*testing.B); isBenchmark || limit <= 0 {
		return unlimited
	}
	return limit - min(reportTime, limit/10) - time.Since(started)
}

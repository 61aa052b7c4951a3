// Package testkit has the one way in which tests wait. A wait has no limit but the test's deadline,
// so a busy machine makes a test slower and does not change its result.
//
// A test in virtual time uses synctest.Wait instead. The packages below this one hold the other
// helpers that tests share.
package testkit

import (
	"errors"
	"testing"
	"time"
)

// Check reports whether a wait is over: with true, or with nil. An error says what is missing.
type Check interface {
	func() bool | func() error
}

var errNotYet = errors.New("the condition is still false")

// Await repeats check until it succeeds. At the test's deadline it ends the test, and prints what
// and the last error. Only the test's own goroutine may call it.
func Await[C Check](t testing.TB, what string, check C) {
	t.Helper()
	began := time.Now()
	for {
		asked := time.Now()
		err := run(check)
		if err == nil {
			return
		}
		waited := time.Since(began)
		if TimeLeft(t) <= 0 {
			supervisor.GiveUp(t, "waited %v for %q: %v", waited.Round(time.Second), what, err)
		}
		time.Sleep(pause(waited, time.Since(asked)))
	}
}

// pause adds little to the wait so far. In a long wait, it keeps a costly check to a tenth of the time.
func pause(waited, lastCheck time.Duration) time.Duration {
	const usual, longest = 250 * time.Millisecond, 5 * time.Second
	forWait := min(waited/20, usual)
	forCost := min(9*lastCheck, usual+waited/10, longest)
	return max(time.Millisecond, forWait, forCost)
}

func run[C Check](check C) error {
	if explain, ok := any(check).(func() error); ok {
		return explain()
	}
	if holds := any(check).(func() bool); !holds() {
		return errNotYet
	}
	return nil
}

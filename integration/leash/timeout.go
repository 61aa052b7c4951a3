package leash

import (
	"fmt"
	"strings"
	"testing"
)

// TimeoutMark precedes the name of a test whose first failure is a time-out. The test runner may
// repeat such a test, and no other.
const TimeoutMark = "leash: timed out: "

// Timeoutf ends a test because something took too long, which a busy machine can cause.
// A wrong result must use t.Fatalf.
func Timeoutf(t testing.TB, format string, args ...any) {
	t.Helper()
	mu.Lock()
	markTimeout(t)
	mu.Unlock()
	t.Fatalf(format, args...)
}

// markTimeout prints the mark unless t or a test above it has failed already. mu is held.
func markTimeout(t testing.TB) {
	for name, l := range leashes {
		if strings.HasPrefix(t.Name(), name+"/") && l.t.Failed() {
			return
		}
	}
	if !t.Failed() {
		fmt.Println(TimeoutMark + t.Name())
	}
}

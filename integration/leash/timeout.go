package leash

import (
	"fmt"
	"strings"
	"testing"
)

// TimeoutMark precedes the name of a test whose first failure is a time-out. The test runner then
// says whether the test was stuck or slow.
const TimeoutMark = "leash: timed out: "

// Timeoutf ends a test because something took too long, which a busy machine can cause.
// A wrong result must use t.Fatalf.
//
// It keeps the goroutine dumps of the test's processes. That ends them, also those that the test
// shares with the tests above it.
func Timeoutf(t testing.TB, format string, args ...any) {
	t.Helper()
	mu.Lock()
	dirs, look := markTimeout(t)
	mu.Unlock()
	t.Errorf(format, args...)
	if waits := ask(look); waits != "" {
		t.Log(waits)
	}
	keepDumps(t.Name(), dirs)
	t.FailNow()
}

// markTimeout returns the directories of t and the tests above it, and what tells about their
// waits. It prints the mark for t and for those that have directories, unless one of the tests has
// failed already. mu is held.
func markTimeout(t testing.TB) (dirs []string, look []func() string) {
	marked, failed := []string{t.Name()}, t.Failed()
	for name, l := range leashes {
		if !strings.HasPrefix(t.Name()+"/", name+"/") {
			continue
		}
		failed = failed || l.t.Failed()
		dirs = append(dirs, l.dirs...)
		look = append(look, l.look...)
		if len(l.dirs) > 0 && name != t.Name() {
			marked = append(marked, name)
		}
	}
	if !failed {
		for _, name := range marked {
			fmt.Println(TimeoutMark + name)
		}
	}
	return dirs, look
}

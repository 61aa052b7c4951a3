package site

import (
	"os"
	"strconv"
	"testing"
	"time"
)

// Patience bounds this package's waits. It is meant to end a hang, not to judge a busy machine.
const Patience = 10 * time.Minute

// AwaitFor repeats check until it returns nil, and fails the test after limit.
func AwaitFor(t *testing.T, limit, every time.Duration, check func() error) {
	t.Helper()
	for end := time.Now().Add(limit); ; time.Sleep(every) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("after %v: %v", limit, err)
		}
	}
}

// Await is AwaitFor with the limit Patience.
func Await(t *testing.T, every time.Duration, check func() error) {
	t.Helper()
	AwaitFor(t, Patience, every, check)
}

// Number reads a positive number from the environment.
func Number(t *testing.T, name string, otherwise int) int {
	t.Helper()
	text := os.Getenv(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s=%q: want a positive number", name, text)
	}
	return n
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

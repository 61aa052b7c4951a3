package site

import (
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Patience bounds a campaign's calls. It is meant to end a hang, not to judge a busy machine.
const Patience = 10 * time.Minute

// AwaitSuccess repeats a shell command on a host until it succeeds.
func AwaitSuccess(t *testing.T, on *harness.Node, command string) {
	t.Helper()
	testkit.Await(t, command, func() error { return Shell(on, command) })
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

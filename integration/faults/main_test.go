package faults

import (
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/leash"
)

func TestMain(m *testing.M) {
	if len(os.Args) == 3 && os.Args[1] == agentArg {
		if err := serveAgent(os.Args[2]); err != nil {
			fmt.Fprintln(os.Stderr, err)
			os.Exit(1)
		}
		return
	}
	leash.Main(m)
}

// onRequest skips a test that make has not asked for.
func onRequest(t *testing.T, target string) {
	if os.Getenv("CAPSTAN_FAULTS") == "" {
		t.Skip("make " + target)
	}
}

// number reads a positive number from the environment.
func number(t *testing.T, name string, otherwise int) int {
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

// patience bounds every wait for the cluster to recover.
const patience = 90 * time.Second

// await repeats check until it returns nil.
func await(t *testing.T, every time.Duration, check func() error) {
	t.Helper()
	for end := time.Now().Add(patience); ; time.Sleep(every) {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("after %v: %v", patience, err)
		}
	}
}

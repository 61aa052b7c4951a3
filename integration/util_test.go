package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

func errnoOf(err error) syscall.Errno {
	var e syscall.Errno
	errors.As(err, &e)
	return e
}

func free(t *testing.T, p string) uint64 {
	t.Helper()
	var st syscall.Statfs_t
	if err := syscall.Statfs(p, &st); err != nil {
		t.Fatal(err)
	}
	return st.Bavail * uint64(st.Bsize)
}

// stallLimit bounds one operation of a storm in the long forms. Elsewhere only the test's deadline does.
func stallLimit(d time.Duration) time.Duration {
	if long() {
		return d
	}
	return 0
}

// forbidAutoclose returns a check that no session has ended for its silence alone since this call.
// That takes 20 validities, and would end a wait that a revoke or a lock request should have ended.
// The tests of package mds check the exact bounds, in virtual time.
func forbidAutoclose(t *testing.T, c *harness.Cluster) (check func()) {
	count := func() (n int) {
		logs, err := filepath.Glob(filepath.Join(c.Dir, "log", "mds*"))
		if err != nil || len(logs) == 0 {
			t.Fatalf("no logs of ranks: %v", err)
		}
		for _, log := range logs {
			text, err := os.ReadFile(log)
			must(t, err)
			n += strings.Count(string(text), "it was not heard of for long")
		}
		return n
	}
	before := count()
	return func() {
		t.Helper()
		if count() > before {
			t.Error("others have waited until the silent session was closed")
		}
	}
}

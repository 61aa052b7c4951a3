package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// sigstop stops a process and waits for that. kill(2) returns earlier, and on a busy machine other
// threads of the process may still answer requests.
func sigstop(t *testing.T, pid int) {
	t.Helper()
	must(t, syscall.Kill(pid, syscall.SIGSTOP))
	mayRun := func(path string) bool {
		stat, err := os.ReadFile(path) // fails if the thread has ended
		state := stat[bytes.LastIndexByte(stat, ')')+1:]
		return err == nil && (bytes.HasPrefix(state, []byte(" R")) || bytes.HasPrefix(state, []byte(" S")))
	}
	testkit.Await(t, fmt.Sprint("the stop of process ", pid), func() bool {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
		must(t, err)
		return !slices.ContainsFunc(threads, mayRun)
	})
}

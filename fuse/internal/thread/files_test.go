package thread

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestWhichKernelsBlockReadsInExecve(t *testing.T) {
	for release, want := range map[string]bool{
		"4.18.0-348.el8.x86_64": true,
		"5.4.0-216-generic":     true,
		"5.10.0-46-amd64":       false,
		"6.1.0":                 false,
		"unknown":               true,
	} {
		if got := isBefore(release, 5, 7); got != want {
			t.Errorf("%s: %v", release, got)
		}
	}
}

// A FIFO without a writer blocks its reader, as the execve of a thread does.
func TestABlockedReadHoldsUpNoRequest(t *testing.T) {
	path := t.TempDir() + "/syscall"
	if err := unix.Mkfifo(path, 0o600); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		if _, err := readUnlessBlocked(path, 16); !errors.Is(err, errInExec) {
			t.Fatalf("the blocked read gives %v", err)
		}
	}
	if err := errors.Join(os.WriteFile(path, nil, 0), os.Remove(path), os.WriteFile(path, []byte("running"), 0o600)); err != nil {
		t.Fatal(err)
	}
	testkit.Await(t, "a read after the execve", func() bool {
		content, err := readUnlessBlocked(path, 16)
		return err == nil && string(content) == "running"
	})
}

package snapsync

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// watched is a context that calls a function whenever it is checked, one call at a time.
type watched struct {
	context.Context
	mu      sync.Mutex
	checked func()
}

func (w *watched) Err() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.checked()
	return w.Context.Err()
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

// roundBeside runs a round, and calls work once when the round has begun to copy the directory "added".
func roundBeside(t *testing.T, m *Mirror, work func()) (Status, error) {
	t.Helper()
	once := sync.OnceFunc(work)
	return m.Round(&watched{Context: t.Context(), checked: func() {
		if exists(m.Target + "/added/file") {
			once()
		}
	}})
}

func TestARoundUndoesWhatOthersChangeMeanwhile(t *testing.T) {
	for name, change := range map[string]func(target string) error{
		"write":  func(target string) error { return os.WriteFile(target+"/a/file", []byte("9"), 0o600) },
		"create": func(target string) error { return os.WriteFile(target+"/a/new", []byte("9"), 0o600) },
		"remove": func(target string) error { return os.RemoveAll(target + "/a") },
		"chmod":  func(target string) error { return unix.Chmod(target+"/a", 0o777) },
		"swap": func(target string) error {
			return unix.Renameat2(unix.AT_FDCWD, target+"/a", unix.AT_FDCWD, target+"/b", unix.RENAME_EXCHANGE)
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := newMirror(t, files{"a/file": "1", "b/file": "22"})
			mustRound(t, m)
			clustertest.Write(t, m.Source, files{"added/file": "3"})
			s, err := roundBeside(t, m, func() {
				if err := change(m.Target); err != nil {
					t.Error(err)
				}
			})
			treetest.Must(t, err)

			treetest.Same(t, m.Source, s.Snapshot)
			treetest.Same(t, m.Source, m.Target)
			expectSnapshots(t, m.Target, "mirror-", mirrorname.Undone, "mirror-")
			if name == "write" {
				clustertest.Expect(t, s.UndoneDuringRound[0], files{"a/file": "9", "b/file": "22", "added/file": "3"})
			}
		})
	}
}

func TestARoundFailsBesideAWriterThatGoesOn(t *testing.T) {
	m := newMirror(t, files{"log": ""})
	first := mustRound(t, m)
	text := ""
	_, err := m.Round(&watched{Context: t.Context(), checked: func() {
		text += "x"
		if err := os.WriteFile(m.Target+"/new"+text, nil, 0o600); err != nil {
			t.Error(err)
		}
	}})
	errtest.Contains(t, err, "stop the writers")
	if s, err := m.Status(); err != nil || s.Snapshot != first.Snapshot {
		t.Errorf("the status is %+v, %v", s, err)
	}
	treetest.Same(t, m.Source, mustRound(t, m).Snapshot)
}

func TestInterruptedRollbacksLeaveOneLastingSnapshot(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	rework(t, m.Target)
	interruptEverLater(t, func(ctx context.Context) error {
		_, err := m.Round(ctx)
		return err
	}, func() {})

	undone, err := List(m.Target, mirrorname.Undone)
	treetest.Must(t, err)
	clustertest.Expect(t, undone[0].Path, later)
	for _, s := range undone[1:] {
		if !strings.HasPrefix(s.Name, mirrorname.Interrupted) {
			t.Errorf("%s has only a part of a rollback, and will never expire", s.Name)
		}
	}
}

func TestAPartialCopyOfASnapshotIsCompletedAndProtected(t *testing.T) {
	m := newMirror(t, earlier)
	m.Snapshots = true
	mustRound(t, m)
	clustertest.Write(t, m.Source, files{"dir/a/b/c/d/e/f/g/h/file": "data"})
	monday := clustertest.Snapshot(t, m.Source, "monday")
	treetest.Must(t, Protect(monday, true), os.RemoveAll(m.Source+"/dir/a"))
	above := strings.TrimSuffix(m.Target, "/target")
	setQuota(t, above, wire.QuotaFilesXattr, "12")
	for range 2 {
		if s, err := m.Round(t.Context()); !errors.Is(err, ErrIncomplete) || len(s.LacksSnapshots) != 1 {
			t.Fatalf("a round without room has %+v, %v", s, err)
		}
	}

	setQuota(t, above, wire.QuotaFilesXattr, "0")
	mustRound(t, m)
	treetest.Same(t, monday+"/dir", m.Target+"/.snap/monday/dir")
	var protected int
	if err := Xattr(m.Target+"/.snap/monday", wire.SnapProtectedXattr, "%d", &protected); err != nil || protected != 1 {
		t.Errorf("the copy's protection is %d, %v", protected, err)
	}
}

package clustertest

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// Files describes a small tree by its paths. A directory's path ends in a slash, and it is listed
// only if it is empty. The value is a file's data, or "-> TARGET" for a symbolic link.
type Files map[string]string

const linkPrefix = "-> "

// Write creates or overwrites the files below root, with the directories that lead to them.
func Write(t testing.TB, root string, files Files) {
	t.Helper()
	for name, data := range files {
		path := root + "/" + name
		err := os.MkdirAll(filepath.Dir(path), 0o755)
		if target, isLink := strings.CutPrefix(data, linkPrefix); isLink {
			err = errors.Join(err, os.Symlink(target, path))
		} else if !strings.HasSuffix(name, "/") {
			err = errors.Join(err, os.WriteFile(path, []byte(data), 0o644))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// Expect fails the test unless root holds exactly these files.
func Expect(t testing.TB, root string, want Files) {
	t.Helper()
	got := Files{}
	err := filepath.WalkDir(root, func(path string, e fs.DirEntry, err error) error {
		if err != nil || path == root {
			return err
		}
		name := strings.TrimPrefix(path, root+"/")
		delete(got, filepath.Dir(name)+"/")
		if e.IsDir() {
			name += "/"
		}
		got[name], err = contents(path, e.Type())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	if !maps.Equal(got, want) {
		t.Errorf("%s holds\n%.80q, want\n%.80q", root, got, want)
	}
}

func contents(path string, kind fs.FileMode) (string, error) {
	switch kind {
	case fs.ModeSymlink:
		target, err := os.Readlink(path)
		return linkPrefix + target, err
	case 0:
		data, err := os.ReadFile(path)
		return string(data), err
	}
	return "", nil
}

// Snapshot takes a snapshot of a directory in the mount, and returns its path.
func Snapshot(t testing.TB, dir, name string) string {
	t.Helper()
	path := filepath.Join(dir, wire.SnapDirName, name)
	if err := os.Mkdir(path, 0o755); err != nil {
		t.Fatal(err)
	}
	return path
}

// SetFlags does what chattr does. It skips the test unless that runs as root.
func SetFlags(t testing.TB, path string, flags wire.InodeFlags) {
	t.Helper()
	if os.Geteuid() != 0 {
		t.Skip("only root can change the flags of chattr")
	}
	f, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	err = unix.IoctlSetPointerInt(int(f.Fd()), unix.FS_IOC_SETFLAGS, int(flags))
	if err := errors.Join(err, f.Close()); err != nil {
		t.Fatal(err)
	}
}

// Package snapsync works on snapshots by their paths in mounts: it lists, schedules, restores, clones and mirrors.
package snapsync

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/wire"
)

// Snapshot describes one.
type Snapshot struct {
	Name    string    `json:"name"`
	ID      uint64    `json:"id"`
	Path    string    `json:"path"`
	Created time.Time `json:"created"`
	Bytes   uint64    `json:"bytes"`
	Files   uint64    `json:"files"`
	Deleted bool      `json:"deleted"` // but still stored

	Inherited bool `json:"inherited,omitempty"` // it is of an ancestor, and Path lies in it

	Taker *wire.SnapTerms `json:"taker,omitempty"` // nil if version 0.3.0 took it, or serves it
	*wire.SnapDetails
}

// Xattr reads a virtual xattr into values, as fmt.Sscanf does.
func Xattr(path, name, format string, values ...any) error {
	text := make([]byte, 256)
	n, err := unix.Getxattr(path, name, text)
	if err == nil {
		_, err = fmt.Sscanf(string(text[:n]), format, values...)
	}
	if err != nil {
		return &os.PathError{Op: "get " + name, Path: path, Err: err}
	}
	return nil
}

// SnapDir returns the .snap of a directory, and fails unless that lists snapshots.
func SnapDir(dir string) (string, error) {
	var fs unix.Statfs_t
	var st unix.Stat_t
	if err := unix.Statfs(dir+"/.", &fs); err != nil {
		return "", &os.PathError{Op: "open", Path: dir, Err: err}
	}
	cleaned, err := cleanPath(dir)
	if err != nil {
		return "", err
	}
	snapDir := filepath.Join(cleaned, wire.SnapDirName)
	switch err := unix.Lstat(snapDir, &st); {
	case fs.Type != unix.FUSE_SUPER_MAGIC || errors.Is(err, unix.ENOENT):
		return "", noSnapDir(dir, &fs)
	case err != nil:
		return "", &os.PathError{Op: "stat", Path: snapDir, Err: err}
	case !client.InSnapshot(wire.Ino(st.Ino)):
		return "", fmt.Errorf("%q is an ordinary entry, which hides the snapshots: rename it", snapDir)
	}
	return snapDir, nil
}

// cleanPath is filepath.Clean, unless a ".." after a symbolic link would then lead to another directory.
func cleanPath(dir string) (string, error) {
	meant, err := os.Stat(dir)
	if err != nil {
		return "", err
	}
	if cleaned, err := os.Stat(filepath.Clean(dir)); err == nil && os.SameFile(meant, cleaned) {
		return filepath.Clean(dir), nil
	}
	return fullpath.Of(dir)
}

func describe(path string) (Snapshot, error) {
	s := Snapshot{Name: filepath.Base(path), Path: path}
	var sec, nsec int64
	err := cmp.Or(Xattr(path, wire.SnapIDXattr, "%d", &s.ID), Xattr(path, wire.SnapTimeXattr, "%d.%d", &sec, &nsec),
		Xattr(path, "ceph.dir.rbytes", "%d", &s.Bytes), Xattr(path, "ceph.dir.rfiles", "%d", &s.Files))
	s.Created = time.Unix(sec, nsec).UTC()
	return s, err
}

// List returns the snapshots of a directory whose names begin with prefix, oldest first.
func List(dir, prefix string) ([]Snapshot, error) {
	snapDir, err := SnapDir(dir)
	if err != nil {
		return nil, err
	}
	return listIn(snapDir, func(name string) bool { return strings.HasPrefix(name, prefix) })
}

func listIn(snapDir string, wanted func(name string) bool) ([]Snapshot, error) {
	entries, err := os.ReadDir(snapDir)
	list := []Snapshot{}
	for _, e := range entries {
		if !wanted(e.Name()) {
			continue
		}
		if s, err := describe(filepath.Join(snapDir, e.Name())); err == nil {
			list = append(list, s)
		} else if !errors.Is(err, unix.ENOENT) && !errors.Is(err, unix.ESTALE) { // else it was deleted meanwhile
			return nil, err
		}
	}
	slices.SortFunc(list, func(a, b Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return list, err
}

// ListAll returns the snapshots of the whole cluster.
func ListAll(ctx context.Context, c *client.Client, details bool) ([]Snapshot, error) {
	rows, err := c.FindSnapshots(&client.Caller{Cancel: ctx.Done()}, client.SnapshotQuery{Details: details})
	if err != nil {
		return nil, fmt.Errorf("list all snapshots, which needs an unrestricted key: %w", err)
	}
	list := make([]Snapshot, len(rows))
	for i, r := range rows {
		list[i] = Snapshot{Name: r.Name, ID: uint64(r.ID), Path: filepath.Join(r.Path, wire.SnapDirName, r.Name),
			Created: time.Unix(r.Created.Sec, int64(r.Created.Nsec)).UTC(), Bytes: r.Bytes, Files: r.Files,
			Deleted: r.State > wire.SnapLive, Taker: r.Terms, SnapDetails: r.Details}
	}
	return list, nil
}

// Protect keeps all but root from deleting a snapshot, or ends that.
func Protect(path string, on bool) error {
	at, err := locate(path)
	if err != nil {
		return err
	}
	defer at.close()
	if len(at.below) > 0 {
		return fmt.Errorf("%q lies inside a snapshot: give a path like DIR/.snap/NAME", path)
	}
	value := "0"
	if on {
		value = "1"
	}
	switch err := unix.Lsetxattr(at.pinned(at.name), wire.SnapProtectedXattr, []byte(value), 0); {
	case err == nil:
		return nil
	case errors.Is(err, os.ErrPermission):
		return fmt.Errorf("protect %q: %w: only root may do this, with a key that may take snapshots", path, err)
	case errors.Is(err, unix.EROFS), errors.Is(err, unix.EOPNOTSUPP):
		return fmt.Errorf("protect %q: %w: it needs a writable mount, and version 0.4.0 there and at rank 0", path, err)
	default:
		return fmt.Errorf("protect %q: %w", path, err)
	}
}

// explain adds to the error of a change in .snap.
func explain(err error) error {
	if errors.Is(err, os.ErrPermission) {
		return fmt.Errorf("%w: only the directory's owner may do this, with a key that may take snapshots, "+
			"and only root what is protected; the mount's log has other reasons", err)
	}
	return fmt.Errorf("%w; the mount's log has the reason", err)
}

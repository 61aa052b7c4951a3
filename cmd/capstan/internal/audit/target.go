package audit

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/dirquota"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

// Target is a path in the file system, which need not exist.
type Target struct {
	Path    string
	audited bool
	ino     wire.Ino // 0: it does not exist
	// dir is the last directory of the path that exists, and name is what follows it, if anything. They
	// find records from before dir was renamed.
	dir  wire.Ino
	name string

	former []formerPath
}

// Resolve takes a path on a mount or, with direct, in the file system.
func (c *Cluster) Resolve(ctx context.Context, given string, direct bool) (t Target, err error) {
	if given == "" {
		return t, errors.New("the path is empty")
	}
	t.dir = wire.RootIno
	rest := strings.FieldsFunc(path.Clean("/"+given), func(r rune) bool { return r == '/' })
	if !direct {
		if t.dir, rest, err = c.onMount(given); err != nil {
			return t, err
		}
	}
	fs, k := c.session.Client, c.caller(ctx)
	if _, err := fs.Lookup(k, t.dir, "."); err != nil {
		return t, err
	}
	if t.Path, err = c.pathOf(k, t.dir); err != nil {
		return t, err
	}
	t.Path = path.Join(t.Path, path.Join(rest...))
	if err := t.descend(fs, k, rest); err != nil {
		return t, err
	}
	state, err := fs.Getxattr(k, t.dir, auditlog.Xattr)
	if errors.Is(err, syscall.ENODATA) {
		return t, errors.New("its metadata daemon is older than version 0.5.0")
	}
	t.audited = string(state) != auditlog.Off
	return t, err
}

// CheckTyped fails unless the local path leads to the target without a symbolic link that a user controls.
func (t *Target) CheckTyped(given string) error {
	dir, err := nofollow.OpenTyped(given)
	if err != nil {
		return err
	}
	defer dir.Close()
	if wire.Ino(dir.Ino) != t.ino {
		return errors.New("the path has just changed: run the command again")
	}
	return nil
}

var errSnapshot = errors.New("it is in a snapshot: give the path in the live tree")

func (t *Target) descend(fs *client.Client, k *client.Caller, names []string) error {
	for i, name := range names {
		switch e, err := fs.Lookup(k, t.dir, name); {
		case err != nil && !errors.Is(err, syscall.ENOENT):
			return err
		case client.InSnapshot(e.Ino):
			return errSnapshot
		case e.Attr.Mode&syscall.S_IFMT == syscall.S_IFDIR:
			t.dir = e.Ino
		default:
			t.name = name
			if i == len(names)-1 {
				t.ino = e.Ino
			}
			return nil
		}
	}
	t.ino = t.dir
	return nil
}

func (c *Cluster) pathOf(k *client.Caller, dir wire.Ino) (name string, _ error) {
	summary, err := c.session.Client.Getxattr(k, dir, wire.QuotaDirXattr+"0")
	if err != nil {
		return "", err
	}
	s, err := dirquota.Parse(string(summary))
	return s.Path, err
}

// onMount returns the last directory of a local path that exists, and the names after it.
func (c *Cluster) onMount(given string) (wire.Ino, []string, error) {
	dir, err := fullpath.Of(given)
	if err != nil {
		return 0, nil, err
	}
	var rest []string
	var st unix.Stat_t
	for {
		err := unix.Stat(dir, &st)
		if err == nil && st.Mode&unix.S_IFMT == unix.S_IFDIR {
			break
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ENOTDIR) {
			return 0, nil, err
		}
		rest = slices.Insert(rest, 0, filepath.Base(dir))
		dir = filepath.Dir(dir)
	}
	var value [64]byte
	if _, err := unix.Getxattr(dir, wire.SnapIDXattr, value[:]); err == nil || client.InSnapshot(wire.Ino(st.Ino)) {
		return 0, nil, errSnapshot
	}
	n, err := unix.Getxattr(dir, "ceph.cluster_fsid", value[:])
	if err != nil {
		return 0, nil, fmt.Errorf("it is not on a Capstan mount (%w); add --direct to count from the root of the file system", err)
	}
	if ours := c.session.Cluster().String(); string(value[:n]) != ours {
		return 0, nil, fmt.Errorf("it is in cluster %s, but the configuration is that of %s: use --conf", value[:n], ours)
	}
	return wire.Ino(st.Ino), rest, nil
}

// concerns reports whether a record is about the target, about something below it, or about the name of a
// directory above it.
func (t *Target) concerns(r *auditlog.Record) bool {
	if t.ino != 0 && r.Ino == t.ino {
		return true
	}
	affectsTree := r.To.Path != "" || r.Action == auditlog.Delete || r.Action == auditlog.Switch ||
		r.Action == auditlog.DeleteSnapshot
	paths := []string{t.Path, t.pathAt(timeOf(r))}
	return slices.ContainsFunc([]auditlog.Place{r.At, r.To}, func(p auditlog.Place) bool {
		inDir := p.Dir == t.dir && (t.name == "" || t.name == path.Base(p.Path))
		overlaps := func(name string) bool { return within(p.Path, name) || affectsTree && within(name, p.Path) }
		return p.Path != "" && (inDir || slices.ContainsFunc(paths, overlaps))
	})
}

func within(name, dir string) bool {
	return dir == "/" || name == dir || strings.HasPrefix(name, dir) && name[len(dir)] == '/'
}

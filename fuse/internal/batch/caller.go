package batch

import (
	"errors"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Caller is what the kernel would know of a thread that opens paths in a mount.
type Caller struct {
	Creds perm.Creds
	// covered has the last names of the mount points in the mount, as the thread sees them.
	covered      map[string]bool
	followsLinks bool
}

// Inspect looks at a thread that waits for a request to the mount with the device number dev. dir is
// the path of the batch's directory from that file system's root, or empty if it is unknown. Inspect
// fails unless it can repeat the kernel's checks exactly.
func Inspect(thread uint32, dev uint64, dir string) (*Caller, error) {
	creds, nested := perm.OutsideNamespace(thread)
	if !creds.Exact {
		return nil, errors.New("it is not visible in /proc")
	}
	table, err := readMounts(thread, dev)
	if err != nil {
		return nil, err
	}
	// In a user namespace anybody may chroot or unmount, and so keep mounts out of the table.
	shown := table.show(dir)
	if nested && !shown {
		return nil, errors.New("it is in a user namespace, and its mount table does not show the directory")
	}
	return &Caller{Creds: creds, covered: table.covered, followsLinks: shown && !table.noSymfollow}, nil
}

// Follow replaces the symbolic link names[at] by its target. The names before it are of directories. It
// returns nil for a target that leaves the batch's directory, or that only the kernel can resolve.
func (c *Caller) Follow(names []string, at int, target string) []string {
	parents := names[:at]
	for len(parents) > 0 && strings.HasPrefix(target, "../") {
		parents = parents[:len(parents)-1]
		target = target[len("../"):]
	}
	middle := c.Names(target)
	if middle == nil || !c.followsLinks {
		return nil
	}
	return slices.Concat(parents, middle, names[at+1:])
}

// Names splits a path. It returns nil for one that only the kernel can resolve.
func (c *Caller) Names(path string) []string {
	names := strings.Split(path, "/")
	if last := names[len(names)-1]; len(path) >= unix.PathMax || names[0] == "" || last == "" || last == "." {
		return nil
	}
	if slices.ContainsFunc(names, func(name string) bool { return name == ".." || len(name) > wire.MaxName || c.covered[name] }) {
		return nil
	}
	return slices.DeleteFunc(names, func(name string) bool { return name == "" || name == "." })
}

package batch

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Caller is what the kernel would know of a thread that opens paths in a mount.
type Caller struct {
	Creds perm.Creds
	// covered has the last names of the mount points in the mount, as the thread sees them.
	covered map[string]bool
}

// Inspect looks at a thread that waits for a request to the mount with the device number dev. It
// fails unless it can repeat the kernel's checks exactly.
func Inspect(thread uint32, dev uint64) (_ *Caller, err error) {
	c := &Caller{Creds: perm.OnHost(thread)}
	if !c.Creds.Exact {
		return nil, errors.New("it is not visible in /proc, or is in another user namespace")
	}
	table, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", thread))
	if err != nil {
		return nil, err
	}
	c.covered, err = coveredNames(table, dev)
	return c, errors.Join(err, table.Close())
}

func coveredNames(table io.Reader, dev uint64) (map[string]bool, error) {
	mounts, err := mountinfo.GetMountsFromReader(table, nil)
	if err != nil {
		return nil, err
	}
	foreign := make(map[int]bool, len(mounts))
	for _, m := range mounts {
		foreign[m.ID] = unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != dev
		if !foreign[m.ID] && slices.Contains(strings.Split(m.Options, ","), "idmapped") {
			return nil, fmt.Errorf("it may have other ids in the idmapped mount %q", m.Mountpoint)
		}
	}
	covered := map[string]bool{}
	for _, m := range mounts {
		if !foreign[m.Parent] { // after a chroot, the parent may be ours without being listed
			covered[path.Base(m.Mountpoint)] = true
		}
	}
	return covered, nil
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

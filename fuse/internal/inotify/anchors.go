package inotify

import (
	"bytes"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"
)

// anchorsLast is the least time for which the result of a search is used.
const anchorsLast = 20 * time.Millisecond

// Anchors are the mountpoints and working directories within a file system, in all mount namespaces. They
// would suffer if the kernel dropped a dentry at or above them.
type Anchors struct {
	Dev uint64

	paths []string // from the root of the file system
	until time.Time
}

// Below reports whether there is one at or below a path. A relative path may begin anywhere.
func (a *Anchors) Below(dir string) bool {
	if began := time.Now(); began.After(a.until) {
		a.search()
		a.until = time.Now().Add(max(anchorsLast, time.Since(began)))
	}
	return slices.ContainsFunc(a.paths, func(anchor string) bool {
		return within(anchor, dir) || !path.IsAbs(dir) && strings.Contains(anchor+"/", "/"+dir+"/")
	})
}

func within(name, dir string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}

// search reads only links and tables, so no hung file system can hold it up. An error means that a process
// has ended.
func (a *Anchors) search() {
	a.paths = nil
	ours := map[string][]*mountinfo.Info{} // by namespace
	for _, pid := range processes() {
		namespace, err := os.Readlink("/proc/" + pid + "/ns/mnt")
		if err != nil {
			continue
		}
		if _, known := ours[namespace]; !known {
			table, err := readMounts(pid)
			if err != nil {
				continue
			}
			ours[namespace] = a.addMountpoints(table)
		}
		if cwd, err := os.Readlink("/proc/" + pid + "/cwd"); err == nil {
			for _, m := range ours[namespace] {
				a.add(m, cwd)
			}
		}
	}
}

func readMounts(pid string) ([]*mountinfo.Info, error) {
	text, err := os.ReadFile("/proc/" + pid + "/mountinfo")
	if err != nil {
		return nil, err
	}
	return mountinfo.GetMountsFromReader(bytes.NewReader(text), nil)
}

// addMountpoints returns the mounts of the file system itself.
func (a *Anchors) addMountpoints(table []*mountinfo.Info) (ours []*mountinfo.Info) {
	for _, m := range table {
		if unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != a.Dev {
			continue
		}
		ours = append(ours, m)
		for _, child := range table {
			if child.Parent == m.ID {
				a.add(m, child.Mountpoint)
			}
		}
	}
	return ours
}

func (a *Anchors) add(m *mountinfo.Info, name string) {
	if within(name, m.Mountpoint) {
		a.paths = append(a.paths, path.Join(m.Root, name[len(m.Mountpoint):]))
	}
}

package inotify

import (
	"bytes"
	"cmp"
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

// Anchors are the mountpoints, working directories and running programs within a file system, in all mount
// namespaces. Nothing locks them, so a search only lets a replay spare more than it must.
type Anchors struct {
	Dev uint64

	mountpoints, workDirs, programs []string // from the root of the file system
	until                           time.Time
}

// Below reports whether a mountpoint or a working directory is at or below a path. A relative path may begin
// anywhere.
func (a *Anchors) Below(dir string) bool {
	a.refresh()
	return anyBelow(a.mountpoints, dir) || anyBelow(a.workDirs, dir)
}

// NeedsPath reports whether a directory cannot be moved unnoticed: it is a mountpoint, or a working directory or
// running program is at or below it.
func (a *Anchors) NeedsPath(dir string) bool {
	a.refresh()
	return slices.Contains(a.mountpoints, dir) || anyBelow(a.workDirs, dir) || anyBelow(a.programs, dir)
}

func (a *Anchors) refresh() {
	if began := time.Now(); began.After(a.until) {
		a.search()
		a.until = time.Now().Add(max(anchorsLast, time.Since(began)))
	}
}

func anyBelow(anchors []string, dir string) bool {
	return slices.ContainsFunc(anchors, func(anchor string) bool {
		return within(anchor, dir) || !path.IsAbs(dir) && strings.Contains(anchor+"/", "/"+dir+"/")
	})
}

func within(name, dir string) bool {
	return strings.HasPrefix(name+"/", strings.TrimSuffix(dir, "/")+"/")
}

// view is what a mount table depends on. It lists only the mounts below a process's root, and that of a kernel
// thread is not the host's.
type view struct {
	namespace, root string
	device, inode   uint64 // of the root
}

func viewOf(pid string) (v view, err error) {
	var x unix.Statx_t
	var rootErr error
	v.namespace, err = os.Readlink("/proc/" + pid + "/ns/mnt")
	v.root, rootErr = os.Readlink("/proc/" + pid + "/root")
	err = cmp.Or(err, rootErr, unix.Statx(unix.AT_FDCWD, "/proc/"+pid+"/root", unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &x))
	v.device, v.inode = unix.Mkdev(x.Dev_major, x.Dev_minor), x.Ino
	return v, err
}

// search reads only links, tables and cached attributes, so no hung file system can hold it up. An error means
// that a process has ended.
func (a *Anchors) search() {
	*a = Anchors{Dev: a.Dev}
	read := map[view]bool{}
	ours := map[string][]*mountinfo.Info{} // by namespace
	pids := map[string][]string{}
	for _, pid := range processes() {
		v, err := viewOf(pid)
		if err != nil {
			continue
		}
		pids[v.namespace] = append(pids[v.namespace], pid)
		if read[v] {
			continue
		}
		if table, err := readMounts(pid); err == nil {
			read[v] = true
			ours[v.namespace] = append(ours[v.namespace], a.addMountpoints(table, v.root)...)
		}
	}
	for namespace, mounts := range ours {
		for i := 0; len(mounts) > 0 && i < len(pids[namespace]); i++ {
			a.workDirs = appendLink(a.workDirs, mounts, "/proc/"+pids[namespace][i]+"/cwd")
			a.programs = appendLink(a.programs, mounts, "/proc/"+pids[namespace][i]+"/exe")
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

// addMountpoints returns the mounts of the file system itself. The table's paths begin at root.
func (a *Anchors) addMountpoints(table []*mountinfo.Info, root string) (ours []*mountinfo.Info) {
	for _, m := range table {
		m.Mountpoint = path.Join(root, m.Mountpoint)
	}
	for _, m := range table {
		if unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != a.Dev {
			continue
		}
		ours = append(ours, m)
		for _, child := range table {
			if child.Parent == m.ID {
				a.mountpoints = appendIn(a.mountpoints, m, child.Mountpoint)
			}
		}
	}
	return ours
}

func appendLink(list []string, mounts []*mountinfo.Info, link string) []string {
	if name, err := os.Readlink(link); err == nil {
		for _, m := range mounts {
			list = appendIn(list, m, name)
		}
	}
	return list
}

// appendIn adds a path if it lies in a mount.
func appendIn(list []string, m *mountinfo.Info, name string) []string {
	if !within(name, m.Mountpoint) {
		return list
	}
	return append(list, path.Join(m.Root, name[len(m.Mountpoint):]))
}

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
)

// mounts is what a thread's mount table says about one file system.
type mounts struct {
	roots       []string        // its directories that are mounted somewhere
	covered     map[string]bool // the last names of the mount points in it
	noSymfollow bool            // some mount of it has that option
	changed     bool            // the table changed while it was read, and may be incomplete
}

// readMounts looks for the file system with the device number dev.
func readMounts(thread uint32, dev uint64) (_ mounts, err error) {
	name := fmt.Sprintf("/proc/%d/mountinfo", thread)
	// os.Open would add it to Go's poller, which would consume the event of a change.
	fd, err := unix.Open(name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return mounts{}, fmt.Errorf("open %s: %w", name, err)
	}
	table := os.NewFile(uintptr(fd), name)
	defer func() { err = errors.Join(err, table.Close()) }()
	found, err := parseMounts(table, dev)
	if err != nil {
		return mounts{}, err
	}
	events := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN | unix.POLLPRI}}
	if _, err := unix.Poll(events, 0); err != nil {
		return mounts{}, fmt.Errorf("poll %s: %w", name, err)
	}
	found.changed = events[0].Revents&unix.POLLPRI != 0
	return found, nil
}

func parseMounts(table io.Reader, dev uint64) (mounts, error) {
	all, err := mountinfo.GetMountsFromReader(table, nil)
	if err != nil {
		return mounts{}, err
	}
	found := mounts{covered: map[string]bool{}}
	foreign := make(map[int]bool, len(all))
	for _, m := range all {
		if unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != dev {
			foreign[m.ID] = true
			continue
		}
		options := strings.Split(m.Options, ",")
		if slices.Contains(options, "idmapped") {
			return mounts{}, fmt.Errorf("it may have other ids in the idmapped mount %q", m.Mountpoint)
		}
		found.roots = append(found.roots, m.Root)
		found.noSymfollow = found.noSymfollow || slices.Contains(options, "nosymfollow")
	}
	for _, m := range all {
		if !foreign[m.Parent] { // after a chroot, the parent may be ours without being listed
			found.covered[path.Base(m.Mountpoint)] = true
		}
	}
	return found, nil
}

// show reports whether a listed mount contains a directory. Then the table also lists all that covers
// something below it. dir is a path from the file system's root, or empty if that is unknown.
func (m mounts) show(dir string) bool {
	return dir != "" && !m.changed && slices.ContainsFunc(m.roots, func(root string) bool {
		return root == "/" || strings.HasPrefix(dir+"/", root+"/")
	})
}

package holders

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// patience bounds a look at one process. The kernel may make that look wait for an exec, which in turn may
// be closing a file of this mount.
const patience = 200 * time.Millisecond

// inTime returns the result of look, or false if it takes too long. look then goes on by itself.
func inTime[T any](look func() T) (result T, finished bool) {
	done := make(chan T, 1)
	go func() { done <- look() }()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	select {
	case result = <-done:
		return result, true
	case <-limit.C:
		return result, false
	}
}

// A descriptor is one that a process has of a file on the mount.
type descriptor struct {
	pid    uint32
	fd     int
	ino    wire.Ino
	rights uint32 // with which the file was opened; 0 for O_PATH
}

func compareDescriptors(a, b descriptor) int {
	return cmp.Or(cmp.Compare(a.pid, b.pid), cmp.Compare(a.fd, b.fd))
}

// mapping stands in for the descriptor of a mapped file. A mapping keeps its open file, and so that file's locks.
const mapping = -1

// The rights of an open file never change.
const (
	mayRead       = unix.S_IRUSR
	mayWrite      = unix.S_IWUSR
	unknownRights = ^uint32(0) // these include all
)

// rightsOf reads them from the mode of a link in /proc/PID/fd or /proc/PID/map_files.
func rightsOf(link string) uint32 {
	var st unix.Stat_t
	if unix.Lstat(link, &st) != nil {
		return unknownRights
	}
	return st.Mode & (mayRead | mayWrite)
}

// A listing has descriptors of a process. Unless it is complete, the process may have others.
type listing struct {
	found    []descriptor
	complete bool
}

// descriptorsOf lists those of a process. It finds none if the process has ended or is hidden. A process with very
// many descriptors gets more time for as long as the listing advances.
func descriptorsOf(pid uint32, mount *mountstate.State) listing {
	const batch = 1024
	dir := fmt.Sprintf("/proc/%d/fd/", author.LiveThread(pid))
	names, _ := inTime(func() []string { return namesIn(dir) })
	all := listing{complete: len(names) > 0} // a failed look and an ended thread both show none
	for some := range slices.Chunk(names, batch) {
		more, finished := inTime(func() listing { return onDevice(pid, dir, some, mount) })
		all.found = append(all.found, more.found...)
		all.complete = all.complete && more.complete
		if !finished {
			break
		}
	}
	return all
}

func namesIn(dir string) (names []string) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil
	}
	for _, entry := range entries {
		names = append(names, entry.Name())
	}
	return names
}

// onDevice uses only the kernel's cached attributes, so it sends no request to any file system.
func onDevice(pid uint32, dir string, names []string, mount *mountstate.State) listing {
	all := listing{complete: true}
	for _, name := range names {
		var st unix.Statx_t
		fd, err := strconv.Atoi(name)
		if err != nil || unix.Statx(unix.AT_FDCWD, dir+name, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st) != nil {
			all.complete = false // it was closed meanwhile, perhaps after a dup to a number that is not listed
			continue
		}
		if unix.Mkdev(st.Dev_major, st.Dev_minor) == mount.Dev {
			d := descriptor{pid: pid, fd: fd, ino: mount.InoOf(st.Ino), rights: rightsOf(dir + name)}
			all.found = append(all.found, d)
		}
	}
	return all
}

// A description is an open file description.
type description struct {
	sample descriptor
	pids   []uint32 // that share it
	identity
}

// describe groups descriptors of one file. Those that the kernel refuses to compare count as different descriptions.
func describe(descriptors []descriptor) (all []description) {
	for _, d := range descriptors {
		i := slices.IndexFunc(all, func(other description) bool { return sameDescription(other.sample, d) })
		if i < 0 {
			all = append(all, description{sample: d, pids: []uint32{d.pid}})
		} else if !slices.Contains(all[i].pids, d.pid) {
			all[i].pids = append(all[i].pids, d.pid)
		}
	}
	return all
}

func sameDescription(a, b descriptor) bool {
	const kcmpFile = 0
	same, _ := inTime(func() bool {
		first, second := author.LiveThread(a.pid), author.LiveThread(b.pid)
		order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(first), uintptr(second), kcmpFile, uintptr(a.fd), uintptr(b.fd), 0)
		return errno == 0 && order == 0
	})
	return same
}

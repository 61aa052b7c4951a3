package holders

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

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
	pid uint32
	fd  int
	ino wire.Ino
}

// mapping stands in for the descriptor of a mapped file. A mapping keeps its open file, and so that file's locks.
// The kernel cannot compare it with a descriptor, so it counts as a description of its own.
const mapping = -1

// descriptorsOf lists those of a process. It has none if it has ended or is hidden. A process with very many
// descriptors gets more time for as long as the listing advances.
func descriptorsOf(pid uint32, mount *mountstate.State) (found []descriptor) {
	const batch = 1024
	dir := fmt.Sprintf("/proc/%d/fd/", pid)
	names, _ := inTime(func() []string { return namesIn(dir) })
	for some := range slices.Chunk(names, batch) {
		more, finished := inTime(func() []descriptor { return onDevice(pid, dir, some, mount) })
		if !finished {
			break
		}
		found = append(found, more...)
	}
	return found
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
func onDevice(pid uint32, dir string, names []string, mount *mountstate.State) (found []descriptor) {
	for _, name := range names {
		var st unix.Statx_t
		fd, err := strconv.Atoi(name)
		if err != nil || unix.Statx(unix.AT_FDCWD, dir+name, unix.AT_STATX_DONT_SYNC, unix.STATX_INO, &st) != nil {
			continue // it was closed meanwhile
		}
		if unix.Mkdev(st.Dev_major, st.Dev_minor) == mount.Dev {
			found = append(found, descriptor{pid: pid, fd: fd, ino: mount.InoOf(st.Ino)})
		}
	}
	return found
}

// A description lists the processes that share one open file description.
type description []uint32

// describe groups descriptors of one file. It is not exact if the kernel has refused a comparison. The
// descriptors concerned then count as different descriptions.
func describe(descriptors []descriptor) (all []description, exact bool) {
	exact = true
	var samples []descriptor // one of each description
	for _, d := range descriptors {
		i := slices.IndexFunc(samples, func(sample descriptor) bool {
			same, known := sameDescription(sample, d)
			exact = exact && known
			return same
		})
		if i < 0 {
			samples = append(samples, d)
			all = append(all, description{d.pid})
		} else if !slices.Contains(all[i], d.pid) {
			all[i] = append(all[i], d.pid)
		}
	}
	return all, exact
}

func sameDescription(a, b descriptor) (same, known bool) {
	if a.fd == mapping || b.fd == mapping {
		return false, true
	}
	const kcmpFile = 0
	type answer struct{ same, known bool }
	got, _ := inTime(func() answer {
		order, _, errno := unix.Syscall6(unix.SYS_KCMP, uintptr(a.pid), uintptr(b.pid), kcmpFile, uintptr(a.fd), uintptr(b.fd), 0)
		closed := errno == unix.ESRCH || errno == unix.EBADF
		return answer{same: errno == 0 && order == 0, known: errno == 0 || closed}
	})
	return got.same, got.known
}

package holders

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel does not say whose stores it writes back. A holder may have inherited its mapping, or the file for
// it, from a process that has no lock. So a lost lock keeps a list of the files that its holders can store to.

// GuardsPages reports whether the write-back of a file may carry stores of a program that has lost a lock.
func (r *Registry) GuardsPages(ino wire.Ino) bool {
	if !r.AnyLost() {
		return false
	}
	var search Search
	for _, l := range r.all() {
		if _, writable := r.writableFilesOf(l, &search)[ino]; writable {
			return true
		}
	}
	return false
}

// StoresTo reports whether a program that has lost a lock of a file had that file mapped for stores.
func (r *Registry) StoresTo(ino wire.Ino) bool {
	var search Search
	return slices.ContainsFunc(r.all(), func(l *lostLock) bool { return l.Ino == ino && r.writableFilesOf(l, &search)[ino] })
}

// AnyMapping reports whether a holder of a lost lock had a file mapped for stores. Those are changes that the
// client has not seen yet, and will refuse.
func (r *Registry) AnyMapping(search *Search) bool {
	for _, l := range r.all() {
		for _, isMapped := range r.writableFilesOf(l, search) {
			if isMapped {
				return true
			}
		}
	}
	return false
}

// writableFilesOf says of each file whether it is mapped already. It examines the holders only once. What they open later has them as its opener.
func (r *Registry) writableFilesOf(l *lostLock, search *Search) map[wire.Ino]bool {
	r.mu.Lock()
	files := l.writable
	r.mu.Unlock()
	if files != nil || r.state == nil {
		return files
	}
	files = map[wire.Ino]bool{}
	for pid := range search.withDescendants(r.holdersOf(l, search)) {
		for ino, isMapped := range search.writableFiles(pid, r.state) {
			files[ino] = files[ino] || isMapped
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	l.writable = files
	return files
}

func (s *Search) withDescendants(holders []author.Author) map[uint32]bool {
	var queue []uint32
	for _, holder := range holders {
		if s.processes.Runs(holder) {
			queue = append(queue, holder.Thread)
		}
	}
	if s.children == nil && len(queue) > 0 {
		s.children = s.processes.Children()
	}
	found := map[uint32]bool{}
	for ; len(queue) > 0; queue = queue[1:] {
		if pid := queue[0]; !found[pid] {
			found[pid] = true
			queue = append(queue, s.children[pid]...)
		}
	}
	return found
}

// writableFiles lists the files of the mount that a process has mapped for shared stores, or could map so.
func (s *Search) writableFiles(pid uint32, mount *mountstate.State) map[wire.Ino]bool {
	if files, known := s.writable[pid]; known {
		return files
	}
	files := filesOpenFor(pid, mount, unix.S_IRUSR|unix.S_IWUSR)
	for ino, forStores := range mappedFiles(pid, mount) {
		if forStores {
			files[ino] = true
		}
	}
	if s.writable == nil {
		s.writable = map[uint32]map[wire.Ino]bool{}
	}
	s.writable[pid] = files
	return files
}

// ReadableFiles lists the files of the mount that a process can read, and says of each whether it is mapped.
func ReadableFiles(pid uint32, mount *mountstate.State) (files map[wire.Ino]bool, visible bool) {
	mapped := mappedFiles(pid, mount)
	files = filesOpenFor(pid, mount, unix.S_IRUSR)
	for ino := range mapped {
		files[ino] = true
	}
	return files, mapped != nil
}

// filesOpenFor has a false entry for each file of which a process has a descriptor with these rights.
func filesOpenFor(pid uint32, mount *mountstate.State, rights uint32) map[wire.Ino]bool {
	files := map[wire.Ino]bool{}
	for _, d := range descriptorsOf(pid, mount) {
		var link unix.Stat_t // its mode shows how the file was opened
		if unix.Lstat(fmt.Sprintf("/proc/%d/fd/%d", pid, d.fd), &link) == nil && link.Mode&rights == rights {
			files[d.ino] = false
		}
	}
	return files
}

// mappedFiles says of each file that a process has mapped whether it can store to the file. It returns nil
// if the process is hidden.
func mappedFiles(pid uint32, mount *mountstate.State) map[wire.Ino]bool {
	type listing struct {
		text []byte
		err  error
	}
	maps, finished := inTime(func() listing {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
		return listing{text, err}
	})
	if pid == 0 || !finished || errors.Is(maps.err, fs.ErrPermission) { // any other error says that it has ended
		return nil
	}
	files := map[wire.Ino]bool{}
	device := fmt.Sprintf(" %02x:%02x ", unix.Major(mount.Dev), unix.Minor(mount.Dev))
	for line := range strings.Lines(string(maps.text)) {
		before, after, onMount := strings.Cut(line, device)
		var addresses, rights string
		var ino uint64
		if !onMount || strings.Count(before, " ") != 2 { // else a path looks like the device
			continue
		}
		if _, err := fmt.Sscan(before, &addresses, &rights); err != nil {
			continue
		}
		if _, err := fmt.Sscan(after, &ino); err == nil {
			file := mount.InoOf(ino)
			files[file] = files[file] || strings.Contains(rights, "w") && strings.HasSuffix(rights, "s")
		}
	}
	return files
}

package holders

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/author"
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
		writable, _ := search.WritableFiles(pid, r.state.Dev)
		for ino, isMapped := range writable {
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

// WritableFiles lists the files of the mount that a process could map for shared stores, and says of each whether
// it has done so. The list may be incomplete unless the process is visible.
func (s *Search) WritableFiles(pid uint32, dev uint64) (files map[wire.Ino]bool, visible bool) {
	if earlier, known := s.writable[pid]; known {
		return earlier.files, earlier.visible
	}
	files = map[wire.Ino]bool{}
	for _, d := range descriptorsOf(pid, dev) {
		// The mode of the link shows how the file was opened.
		const readWrite = unix.S_IRUSR | unix.S_IWUSR
		var link unix.Stat_t
		if unix.Lstat(fmt.Sprintf("/proc/%d/fd/%d", pid, d.fd), &link) == nil && link.Mode&readWrite == readWrite {
			files[d.ino] = false
		}
	}
	mapped := mappedFiles(pid, dev)
	for ino, forStores := range mapped {
		if forStores {
			files[ino] = true
		}
	}
	if s.writable == nil {
		s.writable = map[uint32]writableFiles{}
	}
	s.writable[pid] = writableFiles{files: files, visible: mapped != nil}
	return files, mapped != nil
}

// writableFiles is a result of WritableFiles.
type writableFiles struct {
	files   map[wire.Ino]bool
	visible bool
}

// mappedFiles says of each file that a process has mapped whether it can store to the file. It returns nil
// if the process is hidden.
func mappedFiles(pid uint32, dev uint64) map[wire.Ino]bool {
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
	device := fmt.Sprintf(" %02x:%02x ", unix.Major(dev), unix.Minor(dev))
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
			files[wire.Ino(ino)] = files[wire.Ino(ino)] || strings.Contains(rights, "w") && strings.HasSuffix(rights, "s")
		}
	}
	return files
}

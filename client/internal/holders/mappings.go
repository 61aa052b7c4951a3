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
		isMapped, writable := r.writableFilesOf(l, &search)[ino]
		_, known := l.mappedSince.Load(ino)
		if isMapped || known || (writable || r.hasGainedSince(l, ino, &search)) && r.mayHaveMappedSince(l, ino, &search) {
			return true
		}
	}
	return false
}

// hasGainedSince reports whether a holder has opened or received a file for stores since the loss. The kernel
// may write those stores back through another program's handle.
func (r *Registry) hasGainedSince(l *lostLock, ino wire.Ino, search *Search) bool {
	if r.state == nil {
		return false
	}
	holders := r.holdersOf(l, search)
	search.readHandles(r.state)
	// Only the handle is left of a mapping that is ending.
	isHolders := func(h handle) bool {
		return h.rights == mayRead|mayWrite && h.Opener != 0 && search.openedUnder(h, holders)
	}
	if slices.ContainsFunc(search.handles[ino], isHolders) {
		return true
	}
	for pid := range search.withDescendants(holders) {
		if _, writable := search.writableFiles(pid, r.state)[ino]; writable {
			return true
		}
	}
	return false
}

// mayHaveMappedSince decides for a file that a holder had not mapped at the loss. A holder's stores are written
// back while it has the mapping, or while it waits for the end of the mapping. A yes is final, since the stores
// stay in the kernel's pages.
func (r *Registry) mayHaveMappedSince(l *lostLock, ino wire.Ino, search *Search) bool {
	if !unmapWaits() {
		return true
	}
	// mprotect can make any shared mapping of a writable open file take stores.
	takesStores := func(m mappedRange) bool { return m.ino == ino && m.shared && m.rights&mayWrite != 0 }
	for pid := range search.withDescendants(r.holdersOf(l, search)) {
		mappings, visible := mappingsOf(pid, r.state)
		if !visible || slices.ContainsFunc(mappings, takesStores) || mayBeUnmapping(pid) {
			l.mappedSince.Store(ino, true)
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

// writableFilesOf says of each file whether it is mapped already. It examines the holders only once.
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
	files := filesOpenFor(pid, mount, mayRead|mayWrite)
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
	files = filesOpenFor(pid, mount, mayRead)
	for ino := range mapped {
		files[ino] = true
	}
	return files, mapped != nil
}

// filesOpenFor has a false entry for each file of which a process has a descriptor with these rights.
func filesOpenFor(pid uint32, mount *mountstate.State, rights uint32) map[wire.Ino]bool {
	files := map[wire.Ino]bool{}
	for _, d := range descriptorsOf(pid, mount).found {
		if d.rights&rights == rights {
			files[d.ino] = false
		}
	}
	return files
}

// mappedFiles says of each file that a process has mapped whether it can store to the file. It returns nil
// if the process is hidden.
func mappedFiles(pid uint32, mount *mountstate.State) map[wire.Ino]bool {
	mappings, visible := mappingsOf(pid, mount)
	if !visible {
		return nil
	}
	files := map[wire.Ino]bool{}
	for _, m := range mappings {
		files[m.ino] = files[m.ino] || m.forStores
	}
	return files
}

// A mappedRange is one that a process has of a file on the mount.
type mappedRange struct {
	descriptor
	shared    bool
	forStores bool
}

func mappingsOf(pid uint32, mount *mountstate.State) (found []mappedRange, visible bool) {
	thread := author.LiveThread(pid)
	type contents struct {
		text []byte
		err  error
	}
	maps, finished := inTime(func() contents {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", thread))
		return contents{text, err}
	})
	hasEnded := errors.Is(maps.err, fs.ErrNotExist) || errors.Is(maps.err, unix.ESRCH)
	if pid == 0 || !finished || maps.err != nil && !hasEnded {
		return nil, false
	}
	var links []string
	device := fmt.Sprintf(" %02x:%02x ", unix.Major(mount.Dev), unix.Minor(mount.Dev))
	for line := range strings.Lines(string(maps.text)) {
		before, after, onMount := strings.Cut(line, device)
		var protection string
		var start, end, ino uint64
		if !onMount || strings.Count(before, " ") != 2 { // else a path looks like the device
			continue
		}
		if _, err := fmt.Sscanf(before, "%x-%x %s", &start, &end, &protection); err != nil {
			continue
		}
		if _, err := fmt.Sscan(after, &ino); err == nil {
			d := descriptor{pid: pid, fd: mapping, ino: mount.InoOf(ino), rights: unknownRights}
			shared := strings.HasSuffix(protection, "s")
			found = append(found, mappedRange{descriptor: d, shared: shared, forStores: shared && strings.Contains(protection, "w")})
			links = append(links, fmt.Sprintf("/proc/%d/map_files/%x-%x", thread, start, end))
		}
	}
	if len(links) == 0 {
		return nil, true
	}
	rights, _ := inTime(func() (all []uint32) {
		for _, link := range links {
			all = append(all, rightsOf(link))
		}
		return all
	})
	for i := range rights {
		found[i].rights = rights[i]
	}
	return found, true
}

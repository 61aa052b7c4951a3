package holders

import (
	"os"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Search looks for the processes that have the files of lost locks open. It reads each process once, so a
// value serves one decision. The zero value is ready for use.
type Search struct {
	processes author.Processes
	read      map[uint32]bool
	readAll   bool
	byFile    map[wire.Ino][]descriptor
	handles   map[wire.Ino][]handle
	askers    map[wire.Ino][]mountstate.Holder
	children  map[uint32][]uint32
	writable  map[uint32]map[wire.Ino]bool // by process

	hidden      map[uint32]bool // processes that the mount may not read
	complete    map[uint32]bool // processes that have no other descriptors and mappings than those in byFile
	rangeOwners map[mountstate.LockOwner]bool
	probeErr    error // after one failure, the search does without probes
}

// handle is an open file of the mount, as it was when the search began.
type handle struct {
	Handle uint64
	Opener uint32
	rights uint32
	record *mountstate.File // another file may have it by now
}

// examine reads the descriptors of some processes.
func (s *Search) examine(state *mountstate.State, pids []uint32) {
	if s.read == nil {
		s.read = map[uint32]bool{}
		s.hidden = map[uint32]bool{}
		s.complete = map[uint32]bool{}
		s.byFile = map[wire.Ino][]descriptor{}
	}
	for _, pid := range pids {
		if _, isProbe := probes.Load(pid); isProbe || s.read[pid] {
			continue
		}
		s.read[pid] = true
		thread := author.LiveThread(pid)
		descriptors := descriptorsOf(pid, state)
		for _, d := range descriptors.found {
			s.byFile[d.ino] = append(s.byFile[d.ino], d)
		}
		mappings, visible := mappingsOf(pid, state)
		s.hidden[pid] = !visible
		s.complete[pid] = descriptors.complete && visible && author.LiveThread(pid) == thread
		for _, m := range mappings {
			s.byFile[m.ino] = append(s.byFile[m.ino], m.descriptor)
		}
	}
}

// examineAll reports whether the processes of the host could be listed.
func (s *Search) examineAll(state *mountstate.State) bool {
	if !s.readAll {
		pids, err := author.Running()
		s.examine(state, pids)
		s.readAll = err == nil
	}
	return s.readAll
}

// users returns the examined processes that have a file open.
func (s *Search) users(ino wire.Ino) (pids []uint32) {
	for _, d := range s.byFile[ino] {
		pids = append(pids, d.pid)
	}
	return slices.Compact(pids)
}

// pidOf returns 0 for a thread that has ended.
func (s *Search) pidOf(thread uint32) uint32 {
	return s.processes.ProcessOf(author.Author{Thread: thread}).Thread
}

func (s *Search) readHandles(state *mountstate.State) {
	if s.handles != nil {
		return
	}
	s.handles = map[wire.Ino][]handle{}
	s.askers = map[wire.Ino][]mountstate.Holder{}
	state.Files.Each(func(f *mountstate.File) {
		h := handle{Handle: f.Handle, Opener: f.Opener, record: f}
		if f.Read {
			h.rights |= mayRead
		}
		if f.Write {
			h.rights |= mayWrite
		}
		s.handles[f.Ino] = append(s.handles[f.Ino], h)
	})
	s.rangeOwners = map[mountstate.LockOwner]bool{}
	state.Owners.Each(func(owner *mountstate.LockOwner) { s.rangeOwners[*owner] = true })
	state.Holders.Each(func(h *mountstate.Holder) {
		s.askers[h.Ino] = append(s.askers[h.Ino], mountstate.Holder{Owner: h.Owner, Flock: h.Flock, Thread: h.Thread})
	})
}

// ofOneProcess reports whether a lock is taken for a POSIX lock, which cannot outlive its process. If the locker
// has opened the file itself, the mount has not asked for the kind of lock, and only a probe can tell.
func (s *Search) ofOneProcess(l *lostLock) bool {
	if l.owner.Flock || l.OFD || !s.processes.Runs(l.Locker) {
		return false
	}
	return l.isPOSIX.Load() || s.pidOf(l.Opener) != l.Locker.Thread
}

// holders returns the programs that rely on a lock, for author.Processes.UnderLock. The list is never empty.
func (s *Search) holders(l *lostLock, sharers []author.Author) []author.Author {
	lockerRuns := s.processes.Runs(l.Locker)
	holders := slices.Clone(sharers)
	switch {
	case l.Locker.Thread == 0, s.ofOneProcess(l):
		return []author.Author{l.Locker}
	case slices.ContainsFunc(sharers, s.processes.Runs):
		if lockerRuns { // it is among the sharers, unless it has passed the file on
			return holders
		}
	// Otherwise the file is closed, on its way through a socket, or in a process that the mount may not read.
	case lockerRuns:
	case s.pidOf(l.Opener) != 0:
		holders = append(holders, s.processes.ProcessOf(author.Author{UID: l.Locker.UID, Thread: l.Opener}))
	case os.Geteuid() == 0:
		holders = append(holders, author.Author{UID: l.Locker.UID, Session: l.Locker.Session})
	default:
		holders = append(holders, author.Author{UID: l.Locker.UID})
	}
	return append(holders, l.Locker)
}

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
}

// handle is an open file of the mount, as it was when the search began.
type handle struct {
	Handle uint64
	Opener uint32
	record *mountstate.File // another file may have it by now
}

// examine reads the descriptors of some processes.
func (s *Search) examine(state *mountstate.State, pids []uint32) {
	if s.read == nil {
		s.read = map[uint32]bool{}
		s.byFile = map[wire.Ino][]descriptor{}
	}
	for _, pid := range pids {
		if s.read[pid] {
			continue
		}
		s.read[pid] = true
		for _, d := range descriptorsOf(pid, state) {
			s.byFile[d.ino] = append(s.byFile[d.ino], d)
		}
		for ino := range mappedFiles(pid, state) {
			s.byFile[ino] = append(s.byFile[ino], descriptor{pid: pid, fd: mapping, ino: ino})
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

// otherHandles counts, by process, the handles of a lock's file besides the one that had the lock.
func (s *Search) otherHandles(state *mountstate.State, l *lostLock) map[uint32]int {
	s.readHandles(state)
	others := map[uint32]int{}
	foundOwn := false
	for _, h := range s.handles[l.Ino] {
		if l.mayHaveHad(h) && !foundOwn {
			foundOwn = true
		} else {
			others[s.pidOf(h.Opener)]++
		}
	}
	for _, pid := range s.waiters(state, l) { // a waiter's opener may have ended
		others[pid] = max(others[pid], 1)
	}
	return others
}

// waiters lists the processes that have asked for a flock through another handle of a lock's file.
func (s *Search) waiters(state *mountstate.State, l *lostLock) (pids []uint32) {
	s.readHandles(state)
	for _, asker := range s.askers[l.Ino] {
		if asker.Flock && asker.Owner != l.owner.ID {
			pids = append(pids, s.pidOf(asker.Thread))
		}
	}
	return pids
}

func (s *Search) readHandles(state *mountstate.State) {
	if s.handles != nil {
		return
	}
	s.handles = map[wire.Ino][]handle{}
	s.askers = map[wire.Ino][]mountstate.Holder{}
	state.Files.Each(func(f *mountstate.File) {
		s.handles[f.Ino] = append(s.handles[f.Ino], handle{Handle: f.Handle, Opener: f.Opener, record: f})
	})
	state.Holders.Each(func(h *mountstate.Holder) {
		s.askers[h.Ino] = append(s.askers[h.Ino], mountstate.Holder{Owner: h.Owner, Flock: h.Flock, Thread: h.Thread})
	})
}

// sharers returns the known sharers of a lock's open file, and those that the examined processes add.
func (s *Search) sharers(state *mountstate.State, l *lostLock, known []author.Author) []author.Author {
	found := evidence{others: s.otherHandles(state, l), witnesses: []uint32{s.processes.ProcessOf(l.Locker).Thread, s.pidOf(l.Opener)}}
	found.waiters = s.waiters(state, l)
	found.descriptions, found.exact = describe(s.byFile[l.Ino])
	var all []author.Author
	endedSessions := map[uint32]bool{}
	for _, sharer := range known {
		switch {
		case s.processes.Runs(sharer):
			found.witnesses = append(found.witnesses, sharer.Thread)
		case endedSessions[sharer.Session]: // one process stands for all that have ended there
			continue
		default:
			endedSessions[sharer.Session] = true
		}
		all = append(all, sharer)
	}
	for _, pid := range found.sharers() {
		if sharer := (author.Author{UID: l.Locker.UID, Thread: pid}).WithSession(); !slices.Contains(all, sharer) {
			all = append(all, sharer)
		}
	}
	return all
}

// ofOneProcess reports whether a lock is taken for a POSIX lock, which cannot outlive its process. If the locker
// has opened the file itself, the mount has not asked for the kind of lock, and looks for sharers in any case.
func (s *Search) ofOneProcess(l *lostLock) bool {
	return !l.owner.Flock && !l.OFD && s.processes.Runs(l.Locker) && s.pidOf(l.Opener) != l.Locker.Thread
}

// holders returns the programs that rely on a lock, for author.Processes.UnderLock. The list is never empty.
func (s *Search) holders(l *lostLock, sharers []author.Author) []author.Author {
	lockerRuns := s.processes.Runs(l.Locker)
	holders := slices.Clone(sharers)
	switch {
	case l.Locker.Thread == 0, s.ofOneProcess(l):
		return []author.Author{l.Locker}
	case slices.ContainsFunc(sharers, s.processes.Runs):
		if lockerRuns && l.owner.Flock { // it is among the sharers, unless it has passed the file on
			return holders
		}
	// Otherwise the file is closed, open only through a mapping, or in a process that the mount may not read.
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

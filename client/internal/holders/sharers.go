package holders

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
)

// evidence is what tells the open file description with a lost lock from the others of its file. It leaves out
// whatever was opened with other rights than the lock's handle.
type evidence struct {
	descriptions []description
	locked       []uint64 // the handles that may have had the lock
	mappers      []uint32 // processes that have mapped the file; nothing shows through which handle
	mayBePOSIX   bool
	waiters      []uint32 // processes that have asked for a lock as another owner

	// These serve only for descriptions whose handle is not known.
	witnesses []uint32       // processes that have opened or locked the handle, or are known to share it
	others    map[uint32]int // how many of the file's other handles each process has opened or locked
}

// sharers returns the processes that may have the locked description.
func (e evidence) sharers() (pids []uint32) {
	held := map[uint32]int{}
	for _, d := range e.descriptions {
		for _, pid := range d.pids {
			held[pid]++
		}
	}
	// A process that has no more descriptions than other handles has none left for the lock. But a witness may
	// have passed on its other handles instead of the lock's, unless it waits through one.
	isOutsider := func(pid uint32) bool {
		return held[pid] <= e.others[pid] && (!slices.Contains(e.witnesses, pid) || slices.Contains(e.waiters, pid))
	}
	for _, d := range e.descriptions {
		if slices.Contains(e.locked, d.handle) || d.handle == 0 && !slices.ContainsFunc(d.pids, isOutsider) {
			pids = append(pids, d.pids...)
		}
	}
	// A POSIX lock ends with its descriptor, so only the lack of one shows that a mapping keeps a range lock.
	if onlyMapped := len(pids) == 0; onlyMapped || !e.mayBePOSIX {
		for _, pid := range e.mappers {
			if !slices.Contains(e.waiters, pid) || onlyMapped && slices.Contains(e.witnesses, pid) {
				pids = append(pids, pid)
			}
		}
	}
	slices.Sort(pids)
	return slices.Compact(pids)
}

// excludes reports whether nothing that was found in a process can be the locked description. Unlike sharers, it
// does not guess.
func (e evidence) excludes(pid uint32) bool {
	mayBeIts := func(d description) bool {
		return slices.Contains(d.pids, pid) && (d.handle == 0 || slices.Contains(e.locked, d.handle))
	}
	return !slices.Contains(e.mappers, pid) && !slices.ContainsFunc(e.descriptions, mayBeIts)
}

// provesPOSIX reports whether a range lock's owner is none of the open files through which it may have been taken.
func (e evidence) provesPOSIX(owner uint64) bool {
	for _, handle := range e.locked {
		hasOtherOwner := func(d description) bool { return d.handle == handle && d.ofdOwner != 0 && d.ofdOwner != owner }
		if !slices.ContainsFunc(e.descriptions, hasOtherOwner) {
			return false
		}
	}
	return e.mayBePOSIX && len(e.locked) > 0
}

// hasClosed reports whether a complete look shows that a running process no longer has the locked description.
func (s *Search) hasClosed(sharer author.Author, found evidence) bool {
	return s.processes.Runs(sharer) && s.complete[sharer.Thread] && found.excludes(sharer.Thread)
}

// sharers brings the known sharers of a lock's open file up to date with the examined processes.
func (s *Search) sharers(state *mountstate.State, l *lostLock, known []author.Author) []author.Author {
	found := s.gather(state, l)
	hasClosed := func(sharer author.Author) bool { return s.hasClosed(sharer, found) }
	if len(found.sharers()) == 0 && slices.ContainsFunc(known, hasClosed) {
		s.examineAll(state) // a process that has made no call yet may have the file
		found = s.gather(state, l)
	}
	if found.provesPOSIX(l.owner.ID) {
		l.isPOSIX.Store(true)
	}
	// While the file is in no process that the mount can see, its last sharers stand for whoever has it.
	if len(found.sharers()) > 0 {
		known = slices.DeleteFunc(slices.Clone(known), hasClosed)
	}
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
	pids := found.sharers()
	if locker := s.processes.ProcessOf(l.Locker).Thread; locker != 0 && (s.hidden[locker] || found.mayBePOSIX && !s.isRecorded(l)) {
		pids = append(pids, locker)
	}
	for _, pid := range pids {
		if sharer := (author.Author{UID: l.Locker.UID, Thread: pid}).WithSession(); !slices.Contains(all, sharer) {
			all = append(all, sharer)
		}
	}
	return all
}

// gather collects the evidence of the examined processes.
func (s *Search) gather(state *mountstate.State, l *lostLock) evidence {
	s.readHandles(state)
	e := evidence{mayBePOSIX: !l.owner.Flock && !l.OFD, waiters: s.waiters(l), others: map[uint32]int{}}
	e.witnesses = []uint32{s.processes.ProcessOf(l.Locker).Thread, s.pidOf(l.Opener)}
	rights := map[uint32]bool{}
	locked, others := s.splitHandles(l)
	for _, h := range locked {
		e.locked = append(e.locked, h.Handle)
		rights[h.rights] = true
	}
	if len(locked) == 0 { // the handle has no record, or its RELEASE is under way
		rights = map[uint32]bool{mayRead: true, mayWrite: true, mayRead | mayWrite: true}
	}
	others = slices.DeleteFunc(others, func(h handle) bool { return !rights[h.rights] })
	for _, h := range others {
		e.others[s.pidOf(h.Opener)]++
	}
	for _, pid := range e.waiters { // a waiter's opener may have ended
		e.others[pid] = max(e.others[pid], 1)
	}
	var descriptors []descriptor
	for _, d := range s.byFile[l.Ino] {
		switch {
		case !rights[d.rights] && d.rights != unknownRights:
		case d.fd == mapping:
			e.mappers = append(e.mappers, d.pid)
		default:
			descriptors = append(descriptors, d)
		}
	}
	slices.SortFunc(descriptors, compareDescriptors)
	e.descriptions = describe(descriptors)
	if len(locked) == 0 {
		return e
	}
	kindMatters := e.mayBePOSIX && len(s.users(l.Ino)) > 1
	if len(others) > 0 || kindMatters {
		s.identify(e.descriptions, l, state.Dev)
	}
	if len(others) == 0 {
		for i, d := range e.descriptions {
			e.descriptions[i].handle = cmp.Or(d.handle, locked[0].Handle)
		}
	}
	return e
}

// isRecorded reports whether the mount knows through which handles a range lock was taken. It keeps that record
// until a close shows that the owner is a process.
func (s *Search) isRecorded(l *lostLock) bool {
	return !l.owner.Flock && slices.ContainsFunc(s.handles[l.Ino], func(h handle) bool { return s.tookRange(l, h) })
}

func (s *Search) tookRange(l *lostLock, h handle) bool {
	return s.rangeOwners[mountstate.LockOwner{Handle: h.Handle, Owner: l.owner.ID}]
}

// splitHandles returns the handles of a lock's file that may have had the lock, and the others.
func (s *Search) splitHandles(l *lostLock) (locked, others []handle) {
	had := l.mayHaveHad
	if s.isRecorded(l) {
		had = func(h handle) bool { return s.tookRange(l, h) }
	}
	for _, h := range s.handles[l.Ino] {
		if had(h) {
			locked = append(locked, h)
		} else {
			others = append(others, h)
		}
	}
	return locked, others
}

// probed is what a probe has found. It holds while the file has the same descriptors and handles.
type probed struct {
	descriptions string
	open         map[uint64]bool
	identities   []identity // nil if the probe has failed
}

// identify fills in the identities of descriptions, as far as a probe can learn them.
func (s *Search) identify(descriptions []description, l *lostLock, dev uint64) {
	now := &probed{descriptions: fmt.Sprint(descriptions), open: map[uint64]bool{}}
	for _, h := range s.handles[l.Ino] {
		now.open[h.Handle] = true
	}
	if last := l.probed.Load(); last != nil && last.descriptions == now.descriptions && maps.Equal(last.open, now.open) {
		now = last
	} else if len(descriptions) > 0 && s.probeErr == nil {
		var samples []descriptor
		for _, d := range descriptions {
			samples = append(samples, d.sample)
		}
		now.identities, s.probeErr = identitiesOf(samples, dev)
		l.probed.Store(now)
	}
	for i, id := range now.identities {
		descriptions[i].identity = id
	}
}

// waiters lists the processes that have asked for the same kind of lock of a lock's file, as another owner.
func (s *Search) waiters(l *lostLock) (pids []uint32) {
	for _, asker := range s.askers[l.Ino] {
		if asker.Flock == l.owner.Flock && asker.Owner != l.owner.ID {
			pids = append(pids, s.pidOf(asker.Thread))
		}
	}
	return pids
}

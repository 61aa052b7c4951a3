package holders

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// A lostLock is a lock that another host may have had since, and whose owner has not closed the file.
type lostLock struct {
	Program
	owner Owner

	probed      atomic.Pointer[probed]
	isPOSIX     atomic.Bool // a probe has shown that its owner is no open file
	mappedSince sync.Map    // has the files for which mayHaveMappedSince has said yes

	// Registry.mu guards these. The slices and the map are replaced and never changed.
	searched bool              // all processes of the host have been examined
	users    []uint32          // processes that had the file open then, or were found later
	sharers  []author.Author   // those of them that have the description with the lock, or have ended with it
	writable map[wire.Ino]bool // see GuardsPages; nil: not known yet
}

// Registry has the lost locks of all files of a client. The zero Registry is ready for use.
type Registry struct {
	log zerolog.Logger

	state  *mountstate.State // nil unless the client is mounted
	mirror *mountstate.Table[mountstate.Holder]

	anyLost atomic.Bool

	mu   lock.Leaf
	lost map[*lostLock]bool
}

// LogTo names the log for failed probes. It precedes all other calls.
func (r *Registry) LogTo(log zerolog.Logger) { r.log = log }

// MirrorIn keeps a record of each further holder for a successor process.
func (r *Registry) MirrorIn(state *mountstate.State) {
	r.state = state
	r.mirror = &state.Holders
}

func (r *Registry) add(l *lostLock) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lost == nil {
		r.lost = map[*lostLock]bool{}
	}
	r.lost[l] = true
	r.anyLost.Store(true)
}

func (r *Registry) remove(l *lostLock) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.lost, l)
	r.anyLost.Store(len(r.lost) > 0)
}

// AnyLost reports whether some program has lost a lock, and has not closed the file.
func (r *Registry) AnyLost() bool { return r.anyLost.Load() }

func (r *Registry) all() (lost []*lostLock) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for l := range r.lost {
		lost = append(lost, l)
	}
	return lost
}

// holdersOf returns the programs that rely on a lock. The first call examines all processes. A later one
// looks again only if the search has examined a known sharer, which may have closed the file, or has found the
// file in another process.
func (r *Registry) holdersOf(l *lostLock, search *Search) []author.Author {
	r.mu.Lock()
	searched, users, sharers := l.searched, l.users, l.sharers
	r.mu.Unlock()
	isExamined := func(a author.Author) bool { return search.read[a.Thread] }
	switch {
	case r.state == nil, l.Locker.Thread == 0, search.ofOneProcess(l):
		return search.holders(l, nil)
	case !searched:
		searched = search.examineAll(r.state)
	case len(search.users(l.Ino)) > 0, slices.ContainsFunc(sharers, isExamined):
		search.examine(r.state, users)
	default:
		return search.holders(l, sharers)
	}
	mayProbe := search.probeErr == nil
	sharers = search.sharers(r.state, l, sharers)
	if mayProbe && search.probeErr != nil {
		r.log.Warn().Err(search.probeErr).Stringer("ino", l.Ino).Msg("cannot tell a file's descriptors apart: its lost lock may stop more processes")
	}
	r.mu.Lock()
	l.searched, l.users, l.sharers = searched, search.users(l.Ino), sharers
	r.mu.Unlock()
	return search.holders(l, sharers)
}

// LostBy returns the files on which a caller or one of its ancestors has lost a lock. It examines them at each
// call, since a process may inherit or receive the locked file at any time.
func (r *Registry) LostBy(caller author.Author) (files []wire.Ino) {
	if !r.AnyLost() {
		return nil
	}
	var search Search
	reliesOn := func(holder author.Author) bool { return search.processes.UnderLock(caller, holder) }
	for _, l := range r.all() {
		if r.state != nil && !search.ofOneProcess(l) {
			search.examine(r.state, search.processes.Ancestry(caller.Thread))
		}
		if slices.ContainsFunc(r.holdersOf(l, &search), reliesOn) {
			files = append(files, l.Ino)
		}
	}
	return files
}

// Stopped is the programs that have lost a lock of a file.
type Stopped struct {
	Ino wire.Ino
	UID uint32 // of the locker
	// Programs are running processes, or else stand for a session or a user.
	Programs []author.Author
}

// Stopped lists the lost locks.
func (r *Registry) Stopped() (all []Stopped) {
	var search Search
	hasEnded := func(a author.Author) bool { return a.Thread != 0 && !search.processes.Runs(a) }
	sameProcess := func(a, b author.Author) bool { return a.Thread != 0 && a.Thread == b.Thread } // the opener may be the locker
	for _, l := range r.all() {
		if r.state != nil {
			search.examineAll(r.state)
		}
		programs := slices.CompactFunc(slices.DeleteFunc(r.holdersOf(l, &search), hasEnded), sameProcess)
		all = append(all, Stopped{Ino: l.Ino, UID: l.Locker.UID, Programs: programs})
	}
	return all
}

// Outermost returns the holder of a lost lock that stands highest above a program, or beside it if the program
// has ended. Its Thread is 0 if that holder is not a process. found is false if the program has lost no lock.
func (r *Registry) Outermost(program author.Author, search *Search) (outermost author.Author, found bool) {
	p := &search.processes
	var candidates []author.Author
	for _, l := range r.all() {
		for _, holder := range r.holdersOf(l, search) {
			if p.UnderLock(program, holder) && (holder.Thread == 0 || p.Runs(holder)) {
				candidates = append(candidates, holder)
			}
		}
	}
	if len(candidates) == 0 {
		return outermost, false
	}
	return slices.MinFunc(candidates, func(a, b author.Author) int { return len(p.Ancestry(a.Thread)) - len(p.Ancestry(b.Thread)) }), true
}

package holders

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// A caller that has no lost lock is not examined again for so long.
	strangersLast = time.Second
	maxStrangers  = 4096
)

// A lostLock is a lock that another host may have had since, and whose owner has not closed the file.
type lostLock struct {
	Program
	owner Owner

	// Registry.mu guards these. The slices and the map are replaced and never changed.
	searched bool              // all processes of the host have been examined
	users    []uint32          // processes that had the file open then, or were found later
	sharers  []author.Author   // those of them that have had the description with the lock
	writable map[wire.Ino]bool // see GuardsPages; nil: not known yet
}

// Registry has the lost locks of all files of a client. The zero Registry is ready for use.
type Registry struct {
	state  *mountstate.State // nil unless the client is mounted
	mirror *mountstate.Table[mountstate.Holder]

	anyLost atomic.Bool

	mu          lock.Leaf
	lost        map[*lostLock]bool
	strangers   map[author.Author]bool // replaced when a lock is lost
	strangersAt time.Time
}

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
	r.strangers = nil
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
// looks again only if the search has found the file in a process that is no known sharer.
func (r *Registry) holdersOf(l *lostLock, search *Search) []author.Author {
	r.mu.Lock()
	searched, users, sharers := l.searched, l.users, l.sharers
	r.mu.Unlock()
	isNew := func(pid uint32) bool {
		return !slices.ContainsFunc(sharers, func(a author.Author) bool { return a.Thread == pid && search.processes.Runs(a) })
	}
	switch {
	case r.state == nil, l.Locker.Thread == 0, search.ofOneProcess(l):
		return search.holders(l, nil)
	case !searched:
		searched = search.examineAll(r.state)
	case slices.ContainsFunc(search.users(l.Ino), isNew):
		search.examine(r.state, users)
	default:
		return search.holders(l, sharers)
	}
	sharers = search.sharers(r.state, l, sharers)
	r.mu.Lock()
	l.searched, l.users, l.sharers = searched, search.users(l.Ino), sharers
	r.mu.Unlock()
	return search.holders(l, sharers)
}

// LostBy returns the files on which a caller or one of its ancestors has lost a lock.
func (r *Registry) LostBy(caller author.Author) (files []wire.Ino) {
	if !r.AnyLost() {
		return nil
	}
	strangers, isStranger := r.recentStrangers(caller)
	if isStranger {
		return nil
	}
	var search Search
	if r.state != nil { // the caller may have inherited a file from a holder that has ended since
		search.examine(r.state, search.processes.Ancestry(caller.Thread))
	}
	reliesOn := func(holder author.Author) bool { return search.processes.UnderLock(caller, holder) }
	for _, l := range r.all() {
		if slices.ContainsFunc(r.holdersOf(l, &search), reliesOn) {
			files = append(files, l.Ino)
		}
	}
	if len(files) == 0 {
		r.mu.Lock()
		defer r.mu.Unlock()
		strangers[caller] = true
	}
	return files
}

// recentStrangers returns the present set of strangers, and whether a caller is in it.
func (r *Registry) recentStrangers(caller author.Author) (strangers map[author.Author]bool, has bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.strangers == nil || len(r.strangers) >= maxStrangers || time.Since(r.strangersAt) > strangersLast {
		r.strangers = map[author.Author]bool{}
		r.strangersAt = time.Now()
	}
	return r.strangers, r.strangers[caller]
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

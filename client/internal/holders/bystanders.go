package holders

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Bystanders returns the records of a file's handles that have had none of its lost locks, and that no holder of
// those has opened. Holders may still use them, so each call must be judged by its caller too. It needs an exclusive
// operation. A client that is not mounted has no such records.
func (f *File) Bystanders(search *Search, ino wire.Ino) (records []*mountstate.File) {
	if f == nil || f.registry.state == nil {
		return nil
	}
	search.readHandles(f.registry.state)
	handles := slices.Clone(search.handles[ino])
	for _, owner := range f.owners {
		if l := owner.lost; l != nil {
			holders := f.registry.holdersOf(l, search)
			ofHandle := !search.ofOneProcess(l) // a process may take a POSIX lock through a handle that others share
			handles = slices.DeleteFunc(handles, func(h handle) bool {
				return ofHandle && l.mayHaveHad(h) || search.openedUnder(h, holders)
			})
		}
	}
	for _, h := range handles {
		if h.record.Ino == ino && h.record.Handle == h.Handle {
			records = append(records, h.record)
		}
	}
	return records
}

// mayHaveHad reports whether the lock may have been taken through a handle. The owner of a flock is its handle.
// That of a range lock does not name a handle.
func (l *lostLock) mayHaveHad(h handle) bool {
	if l.owner.Flock {
		return h.Handle == l.owner.ID
	}
	return h.Opener == l.Opener
}

// openedUnder reports whether the opener of a handle is running, and is one of the holders or a descendant.
// An opener that the mount cannot see may be one.
func (s *Search) openedUnder(h handle, holders []author.Author) bool {
	if h.Opener == 0 || s.pidOf(h.Opener) == 0 {
		return h.Opener == 0
	}
	opener := author.Author{UID: author.AnyUser, Thread: h.Opener}.WithSession()
	return slices.ContainsFunc(holders, func(holder author.Author) bool { return s.processes.UnderLock(opener, holder) })
}

// Package holders knows which programs have taken a file's locks, and which have lost one. A lost lock
// ends as the lock itself would have: when its owner closes the file.
package holders

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Owner names a holder within one file.
type Owner struct {
	ID    uint64
	Flock bool
}

// OwnerOf returns the owner of a lock.
func OwnerOf(l wire.FileLock) Owner { return Owner{ID: l.Owner, Flock: l.Flock} }

// Program is who has taken a lock of a file.
type Program struct {
	Ino    wire.Ino
	Locker author.Author
	Opener uint32 // the thread that has opened the file
	OFD    bool   // false also if that is not known
}

type holder struct {
	Program
	lost  *lostLock // nil unless it is lost
	saved *mountstate.Holder

	exclusive wire.FileLock // spans all that it has asked for
	releaser  author.Author // the last process to unlock or close its open file
}

// File has the holders of one file. The inode's lock guards it.
type File struct {
	registry *Registry
	owners   map[Owner]*holder
	releases []Release // that the rank may not have heard of
	// committed is the last change before the latest release of an exclusive range lock, or 0.
	committed      author.Order
	savedCommitted *mountstate.Holder // tells a successor process of such a release, while the file is open
}

// NewFile returns one without holders.
func (r *Registry) NewFile() *File { return &File{registry: r, owners: map[Owner]*holder{}} }

// Ask records a request for a lock. The locker's session is looked up only for a new holder.
func (f *File) Ask(l wire.FileLock, p Program) {
	owner := OwnerOf(l)
	h := f.owners[owner]
	if h == nil || h.lost == nil && (h.Locker.Thread != p.Locker.Thread || p.Locker.Thread == 0 && h.Program != p) {
		f.Close(owner)
		p.Locker = p.Locker.WithSession()
		h = f.add(owner, p)
	}
	if h.lost == nil && h.saved != nil { // a process may lock through each of its handles
		h.Opener, h.saved.Opener = p.Opener, p.Opener
	}
	f.NoteLock(l)
}

func (f *File) add(owner Owner, p Program) *holder {
	saved := f.registry.mirror.Add(mountstate.Holder{Ino: p.Ino, Owner: owner.ID, Flock: owner.Flock,
		UID: p.Locker.UID, Thread: p.Locker.Thread, Session: p.Locker.Session, Opener: p.Opener, OFD: p.OFD})
	f.owners[owner] = &holder{Program: p, saved: saved}
	return f.owners[owner]
}

// Restore adds a holder that the mount's previous process has saved.
func (f *File) Restore(saved *mountstate.Holder) {
	if !saved.Flock {
		f.committed = author.Last // the order has not been saved
	}
	if saved.Owner == committer && !saved.Flock {
		f.savedCommitted = saved
		return
	}
	locker := author.Author{UID: saved.UID, Thread: saved.Thread, Session: saved.Session}
	h := &holder{Program: Program{Ino: saved.Ino, Locker: locker, Opener: saved.Opener, OFD: saved.OFD}, saved: saved}
	owner := Owner{ID: saved.Owner, Flock: saved.Flock}
	f.owners[owner] = h
	if saved.Lost {
		f.markLost(owner, h)
	}
}

// Lose marks a lock as lost, and returns the programs that rely on it.
func (f *File) Lose(search *Search, ino wire.Ino, l wire.FileLock) []author.Author {
	h := f.owners[OwnerOf(l)]
	if h == nil { // a process before version 0.6.0 has left the lock
		h = f.add(OwnerOf(l), Program{Ino: ino, Locker: author.Author{UID: author.AnyUser, Thread: l.PID}.WithSession()})
	}
	if h.lost == nil {
		f.markLost(OwnerOf(l), h)
	}
	f.registry.writableFilesOf(h.lost, search) // while its holders still have them
	return f.registry.holdersOf(h.lost, search)
}

// LoseRanges marks every owner that has asked for a range lock as lost, and returns a program for each.
func (f *File) LoseRanges(search *Search) (programs []author.Author) {
	for owner, h := range f.owners {
		if !owner.Flock && h.lost == nil {
			programs = append(programs, f.Lose(search, h.Ino, wire.FileLock{Owner: owner.ID})[0])
		}
	}
	return programs
}

func (f *File) markLost(owner Owner, h *holder) {
	h.lost = &lostLock{Program: h.Program, owner: owner}
	if h.saved != nil {
		h.saved.Lost = true
	}
	f.registry.add(h.lost)
}

// The methods below accept a nil File.

// Close forgets an owner that has closed the file.
func (f *File) Close(owner Owner) {
	if f == nil || f.owners[owner] == nil {
		return
	}
	h := f.owners[owner]
	delete(f.owners, owner)
	f.registry.mirror.Remove(h.saved)
	if h.lost != nil {
		f.registry.remove(h.lost)
	}
}

// Lost reports whether an owner has lost a lock of the file, and has not closed it.
func (f *File) Lost(owner Owner) bool {
	return f != nil && f.owners[owner] != nil && f.owners[owner].lost != nil
}

// AnyLost reports whether a lock of the file is lost, and its owner has not closed it.
func (f *File) AnyLost() bool {
	if f == nil {
		return false
	}
	for _, h := range f.owners {
		if h.lost != nil {
			return true
		}
	}
	return false
}

// CloseAll forgets every owner.
func (f *File) CloseAll() {
	if f != nil {
		for owner := range f.owners {
			f.Close(owner)
		}
		f.registry.mirror.Remove(f.savedCommitted)
		f.savedCommitted = nil
	}
}

// Package holders knows which programs have taken a file's locks, and which have lost one. A lost lock
// ends as the lock itself would have: when its owner closes the file.
package holders

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/lock"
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
}

type holder struct {
	Program
	lost  bool
	saved *mountstate.Holder
}

// Registry has what concerns all files of a client. The zero Registry is ready for use.
type Registry struct {
	mirror *mountstate.Table[mountstate.Holder]

	anyLost atomic.Bool
	mu      lock.Leaf
	lost    map[Program]int // counts owners
}

// MirrorIn keeps a record of each further holder for a successor process.
func (r *Registry) MirrorIn(state *mountstate.State) { r.mirror = &state.Holders }

func (r *Registry) countLost(p Program, n int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lost == nil {
		r.lost = map[Program]int{}
	}
	r.lost[p] += n
	if r.lost[p] == 0 {
		delete(r.lost, p)
	}
	r.anyLost.Store(len(r.lost) > 0)
}

// AnyLost reports whether some program has lost a lock, and has not closed the file.
func (r *Registry) AnyLost() bool { return r.anyLost.Load() }

// LostBy returns the files on which a caller or one of its ancestors has lost a lock.
func (r *Registry) LostBy(caller author.Author) (files []wire.Ino) {
	if !r.AnyLost() {
		return nil
	}
	r.mu.Lock()
	lost := slices.Collect(maps.Keys(r.lost))
	r.mu.Unlock()
	var processes author.Processes
	for _, p := range lost {
		if processes.Within(caller, processes.Holder(p.Locker, p.Opener)) {
			files = append(files, p.Ino)
		}
	}
	return files
}

// File has the holders of one file. The inode's lock guards it.
type File struct {
	registry *Registry
	owners   map[Owner]*holder
	last     Release
}

// Release is the end of a file's last exclusive lock.
type Release struct {
	Lock wire.FileLock
	By   author.Author
	At   author.Order // of the last change before it; 0: the rank knows of every release
}

// NewFile returns one without holders.
func (r *Registry) NewFile() *File { return &File{registry: r, owners: map[Owner]*holder{}} }

// Ask records a request for a lock. The locker's session is looked up only for a new holder.
func (f *File) Ask(l wire.FileLock, p Program) {
	owner := OwnerOf(l)
	h := f.owners[owner]
	if h == nil || !h.lost && (h.Locker.Thread != p.Locker.Thread || p.Locker.Thread == 0 && h.Program != p) {
		f.Close(owner)
		p.Locker = p.Locker.WithSession()
		h = f.add(owner, p)
	}
	if l.Type == wire.LockWrite {
		f.last.Lock, f.last.By = l, h.Locker
	}
}

func (f *File) add(owner Owner, p Program) *holder {
	saved := f.registry.mirror.Add(mountstate.Holder{Ino: p.Ino, Owner: owner.ID, Flock: owner.Flock,
		UID: p.Locker.UID, Thread: p.Locker.Thread, Session: p.Locker.Session, Opener: p.Opener})
	f.owners[owner] = &holder{Program: p, saved: saved}
	return f.owners[owner]
}

// Restore adds a holder that the mount's previous process has saved.
func (f *File) Restore(saved *mountstate.Holder) {
	locker := author.Author{UID: saved.UID, Thread: saved.Thread, Session: saved.Session}
	h := &holder{Program: Program{Ino: saved.Ino, Locker: locker, Opener: saved.Opener}, saved: saved}
	f.owners[Owner{ID: saved.Owner, Flock: saved.Flock}] = h
	if saved.Lost {
		f.markLost(h)
	}
}

// Lose marks the holder of a lock, and returns it.
func (f *File) Lose(ino wire.Ino, l wire.FileLock) Program {
	h := f.owners[OwnerOf(l)]
	if h == nil { // a process before version 0.6.0 has left the lock
		h = f.add(OwnerOf(l), Program{Ino: ino, Locker: author.Author{UID: author.AnyUser, Thread: l.PID}.WithSession()})
	}
	if !h.lost {
		f.markLost(h)
	}
	return h.Program
}

func (f *File) markLost(h *holder) {
	h.lost = true
	if h.saved != nil {
		h.saved.Lost = true
	}
	f.registry.countLost(h.Program, +1)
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
	if h.lost {
		f.registry.countLost(h.Program, -1)
	}
}

// CloseAll forgets every owner.
func (f *File) CloseAll() {
	if f != nil {
		for owner := range f.owners {
			f.Close(owner)
		}
	}
}

// BeginRelease records that an exclusive lock ends, and that the rank does not know it yet.
func (f *File) BeginRelease(after author.Order) {
	if f != nil {
		f.last.At = after
	}
}

// ConfirmRelease records that the rank has answered a later request.
func (f *File) ConfirmRelease() { f.BeginRelease(0) }

// Unconfirmed returns a release that the rank may not have heard of.
func (f *File) Unconfirmed() (_ Release, found bool) {
	if f == nil {
		return Release{}, false
	}
	return f.last, f.last.At != 0 && f.last.Lock.Type == wire.LockWrite
}

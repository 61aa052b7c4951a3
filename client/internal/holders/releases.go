package holders

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// maxReleases limits those of one file. The last of its kind then stands for all further programs.
const maxReleases = 64

// committer is the owner in the record that marks a file on which an exclusive range lock was released. It has no lock.
const committer = 1<<64 - 1

// Release is the end of a program's exclusive lock.
type Release struct {
	Lock wire.FileLock
	By   author.Author
	At   author.Order // of the last change before it
}

// The methods below accept a nil File.

// NoteLock records a lock that an owner has asked for, or that the mount's previous process has left.
func (f *File) NoteLock(l wire.FileLock) {
	if f == nil || f.owners[OwnerOf(l)] == nil || l.Type != wire.LockWrite {
		return
	}
	h := f.owners[OwnerOf(l)]
	h.exclusive = spanning(h.exclusive, l)
}

// spanning returns an exclusive lock that covers two. The first may be the zero value.
func spanning(earlier, l wire.FileLock) wire.FileLock {
	if earlier.Type == wire.LockWrite {
		l.Start, l.End = min(l.Start, earlier.Start), max(l.End, earlier.End)
	}
	return l
}

// NoteReleaser records who is about to end an owner's lock. That matters for the lock of an open file, which may
// have passed from its locker to a process of another session.
func (f *File) NoteReleaser(owner Owner, by author.Author) {
	if f != nil && f.owners[owner] != nil && (owner.Flock || f.owners[owner].OFD) {
		f.owners[owner].releaser = by
	}
}

// BeginRelease records that an owner's exclusive lock ends, and that the rank does not know it yet.
func (f *File) BeginRelease(owner Owner, after author.Order) {
	if f == nil || f.owners[owner] == nil || f.owners[owner].exclusive.Type != wire.LockWrite {
		return
	}
	h := f.owners[owner]
	if !owner.Flock {
		f.committed = after
	}
	if !owner.Flock && f.savedCommitted == nil {
		f.savedCommitted = f.registry.mirror.Add(mountstate.Holder{Ino: h.Ino, Owner: committer})
	}
	f.addRelease(Release{Lock: h.exclusive, By: h.Locker, At: after})
	if by := h.releaser; by.Thread != 0 && by.Thread != h.Locker.Thread {
		f.addRelease(Release{Lock: h.exclusive, By: by, At: after})
	}
}

func (f *File) addRelease(release Release) {
	sameKind := func(x Release) bool { return x.Lock.Flock == release.Lock.Flock }
	i := slices.IndexFunc(f.releases, func(x Release) bool { return x.By == release.By && sameKind(x) })
	if last := len(f.releases) - 1; i < 0 && last >= maxReleases-1 {
		for i = last; i >= 0 && !sameKind(f.releases[i]); {
			i--
		}
	}
	if i < 0 {
		f.releases = append(f.releases, release)
		return
	}
	if earlier := f.releases[i].By; earlier != release.By {
		release.By = author.Either(earlier, release.By)
	}
	release.Lock = spanning(f.releases[i].Lock, release.Lock)
	f.releases[i] = release
}

// ConfirmReleases records that the rank has answered a later request.
func (f *File) ConfirmReleases() {
	if f != nil {
		f.releases = f.releases[:0]
	}
}

// Unconfirmed returns the releases that the rank may not have heard of. It is valid until the file changes.
func (f *File) Unconfirmed() []Release {
	if f == nil {
		return nil
	}
	return f.releases
}

// CommittedSince reports whether an exclusive range lock was released after a change had succeeded.
func (f *File) CommittedSince(at author.Order) bool {
	return f != nil && f.committed != 0 && f.committed >= at
}

package holders

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/wire"
)

// maxReleases limits those of one file. The last one then stands for all further programs.
const maxReleases = 64

// Release is the end of a program's exclusive lock.
type Release struct {
	Lock wire.FileLock
	By   author.Author
	At   author.Order // of the last change before it
}

// The methods below accept a nil File.

// BeginRelease records that an owner's exclusive lock ends, and that the rank does not know it yet.
func (f *File) BeginRelease(owner Owner, after author.Order) {
	if f == nil || f.owners[owner] == nil || f.owners[owner].exclusive.Type != wire.LockWrite {
		return
	}
	h := f.owners[owner]
	release := Release{Lock: h.exclusive, By: h.Locker, At: after}
	switch i := slices.IndexFunc(f.releases, func(x Release) bool { return x.By == release.By }); {
	case i >= 0:
		f.releases[i] = release
	case len(f.releases) < maxReleases:
		f.releases = append(f.releases, release)
	default:
		last := &f.releases[maxReleases-1]
		release.By = author.Either(last.By, release.By)
		*last = release
	}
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

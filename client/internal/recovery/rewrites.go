package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/wire"
)

// A program may delete or truncate a file, and then write its new version. That removal cannot wait for the end of
// the replay, so it is withheld if the new version is known to be lost.

// rewrites has, for each deletion of a file, the next change that uses its name.
type rewrites map[*strandedChange]*strandedChange

func findRewrites(steps []step) rewrites {
	found, deleted := rewrites{}, map[entryName]*strandedChange{}
	for _, s := range steps {
		if s.change == nil {
			continue
		}
		req := s.change.call.Req
		name := entryName{req.Ino, req.Name}
		switch {
		case req.Op == wire.OpUnlink:
			deleted[name] = s.change
			continue
		case req.Op == wire.OpRename:
			name = entryName{req.NewDir, req.NewName}
		case req.Op != wire.OpLink && !delegation.MakesInode(req.Op):
			continue
		}
		if deletion := deleted[name]; deletion != nil {
			found[deletion] = s.change
			delete(deleted, name)
		}
	}
	return found
}

// losesNewVersion reports whether what takes the place of a file after a removal will not be restored whole.
func (r *reclaim) losesNewVersion(removal *strandedChange, all rewrites) bool {
	_, at := removal.call.Author()
	f := r.files[r.Inodes.Get(removal.victim())]
	if !removal.resizes() {
		next := all[removal]
		if next == nil {
			return false
		}
		if r.isCut(next.call.Author()) {
			return true
		}
		f = r.files[next.inodes[2]]
	}
	return f != nil && slices.ContainsFunc(f.runs, func(run author.Run) bool { return run.At > at && r.covers(run) })
}

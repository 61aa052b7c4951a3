package recovery

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/wire"
)

// A program may delete, truncate or replace a file, and then write its new version. That removal cannot wait for the
// end of the replay, so it is withheld if the new version is known to be lost.

// A rewrite is what follows such a removal. Its zero value stands for a deletion whose directory is made anew.
type rewrite struct {
	maker *strandedChange // gives the name to the new version; after a truncation it is the truncation itself
	file  wire.Ino
	// whole says that a rename has replaced the old version by a file that is closed. Otherwise any later change of the
	// program may belong to the new version, since the first use of the name may be a test or a placeholder.
	whole bool
	// lacksSpace says that the OSDs have no room for data that may belong to the new version.
	lacksSpace bool
}

// rewrites has the removals that destroy an older file, or the new version of one, and that later changes need.
type rewrites map[*strandedChange]rewrite

func (r *reclaim) findRewrites(steps []step, last *lastDeletions) rewrites {
	found, deleted := rewrites{}, map[entryName]*strandedChange{}
	heirs := map[wire.Ino]bool{} // new versions, which are the only ones from then on
	add := func(removal, maker *strandedChange) {
		file := maker.subject()
		in := r.Inodes.Get(file)
		isClosed := in == nil || in.Use.Opens().Write == 0
		found[removal] = rewrite{maker: maker, file: file, whole: removal.call.Req.Op == wire.OpRename && isClosed}
		heirs[file] = true
	}
	for _, s := range steps {
		ch := s.change
		if ch == nil {
			continue
		}
		req, names := ch.call.Req, ch.names()
		switch destroys := ch.destroysOlderFile(last.births) || ch.call.Removes() && heirs[ch.victim()]; {
		case req.Op == wire.OpUnlink && destroys && !last.optional[req]:
			found[ch] = rewrite{}
			deleted[names[0]] = ch
		case delegation.Deletes(req.Op):
		case len(names) > 0 && deleted[names[len(names)-1]] != nil:
			add(deleted[names[len(names)-1]], ch)
			delete(deleted, names[len(names)-1])
		case destroys:
			add(ch, ch)
		}
	}
	return found
}

// subject returns the inode that a change makes, moves, links or truncates.
func (ch *strandedChange) subject() wire.Ino {
	switch req := ch.call.Req; req.Op {
	case wire.OpSetattr:
		return req.Ino
	case wire.OpLink:
		return req.Other
	default:
		return req.GivenIno
	}
}

// losesNewVersion reports whether what takes the place of a file after a removal may not be restored whole.
func (r *reclaim) losesNewVersion(removal *strandedChange, all rewrites) bool {
	w, found := all[removal]
	if w.lacksSpace {
		return true
	}
	if !found || w.maker == nil {
		return found && r.firstLoss != 0
	}
	remover, _ := removal.call.Author()
	maker, at := w.maker.call.Author()
	if !w.whole {
		at = author.Last
	}
	f := r.files[r.Inodes.Get(w.file)]
	return r.isCut(remover, at) || r.isCut(maker, at) || f != nil && (f.lost || slices.ContainsFunc(f.runs, r.covers))
}

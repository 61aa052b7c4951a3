package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// Graves. The index leads from a number to the directory that its inode is in, and on from there (index.go). A line is
// written when its directory is, so it may lead to one that the inode has left, and that was removed since: whoever asks
// by the number must come to the right rank all the same. So where there are several ranks a removed directory keeps its
// line for a while. It leads to the stray directory in which it ended, and so to the rank that knows more.
//
// It goes when the journal has forgotten that the directory was there: by then all that was in it has been written
// where it is now. A crash may leave some behind; they lead nowhere wrong, and nobody asks for them.

type grave struct {
	ino wire.Ino
	at  journal.Pos // the journal's end when the line was written
}

// bury has the index keep a removed directory's line for now, else lets it go.
func (r *Rank) bury(stray *dir, ino wire.Ino) {
	if r.fsmap != nil && len(r.fsmap.Ranks) > 1 { // one that is to stop may still be asked
		stray.buried = append(stray.buried, ino)
	} else {
		stray.purged = append(stray.purged, ino)
	}
}

// clearGraves takes out the lines of directories that were buried before the journal's position at.
func (r *Rank) clearGraves(at journal.Pos) {
	var gone []wire.Ino
	r.graves = slices.DeleteFunc(r.graves, func(g grave) bool {
		if g.at <= at {
			gone = append(gone, g.ino)
		}
		return g.at <= at
	})
	slices.Sort(gone)
	for len(gone) > 0 {
		obj, n := r.indexObject(gone[0]), 0
		var keys []string
		for ; n < len(gone) && r.indexObject(gone[n]) == obj; n++ {
			keys = append(keys, indexKey(gone[n]))
		}
		r.store.Do(0, obj, []wire.ObjOp{{Kind: wire.ObjOmapRemove, Keys: keys}}, func(uint32, []wire.ObjResult) {}) // a line that stays harms nobody
		gone = gone[n:]
	}
}

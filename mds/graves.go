package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// Graves. The index leads from a number to the directory that its inode is in, and on from there (index.go). A line is
// written when its directory is, so it may lead to one that the inode has left, and that was removed since: whoever asks
// by the number must come to the right rank all the same. So where there are several ranks a removed directory keeps its
// line for a while. It leads to the stray directory in which it ended, and so to the rank that knows more.
//
// It goes when the journal has forgotten that the directory was there: by then all that was in it has been written
// where it is now. A crash may leave some behind; they lead nowhere wrong, and nobody asks for them.

// bury has the index keep a removed directory's line for now, else lets it go.
func (r *Rank) bury(stray *cache.Dir, ino wire.Ino) {
	stray.NotePurged(ino, r.env.HadOthers()) // a rank that is to stop may still be asked
}

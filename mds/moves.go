package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

const (
	whyBounds = "directories below are at other ranks, which have not said yet that they know it"

	whyNotActive = "the other rank is failing over"
	whyAskedBack = "another rank is asked for the directory"
)

// comeHome ends the line of a directory of ours whose name was another rank's.
func (r *Rank) comeHome(ent *entry, in *cache.Inode) {
	if t := r.subtrees.Get(in.Ino()); t != nil {
		r.stats.Rejoined(in)
		r.subtrees.Replace(&ent.Update, record.Subtree{Ino: in.Ino()})
	}
}

package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
)

// A part of another rank's directory that grows is divided where it is, and cannot go home so: a fragment has none itself. With few
// names it is made whole for that (fraghome.go). Else its own fragments become parts beside it, the last one first, so that what is left has
// one range still; each goes home by itself then:
//
//	rank X   /big "/80000" is K's                      "/80000" is K's, "/e0000" is K's
//	rank K   "/80000" has "/80000" … "/c0000" "/e0000"      "/80000" has "/80000" … "/c0000"
//
// That is a rename from one rank's directory to another one's (pact.go), of a name that users do not know.

// ceded makes a fragment, which has let go of its place already, a part by itself; what it was in ends where it begins.
func (r *Rank) ceded(ent *entry, in *cache.Inode, name string) {
	from := in.Dir().FragOf()
	replica.Inherit(in, from.Inode())
	subtree.SetFragEnd(in, subtree.FragEnd(from.Inode()))
	n, _ := cache.FragNumber(name)
	subtree.SetFragEnd(from.Inode(), n<<cache.FragShift)
	r.linesFollow(ent, from.Inode(), n<<cache.FragShift, in)
	from.Header.Sub(partLeaves(from, in.Dir()))
	from.Header.Frags = uint32(len(from.Frags()))
	h := &in.Dir().Header
	h.Of, h.Mtime, h.Ctime = 0, from.Header.Mtime, from.Header.Ctime
	r.stats.MarkDirty(from.Inode())
	ent.AddInode(from.Inode())
	ent.AddHeader(from)
}

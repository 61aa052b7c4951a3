// Package placement implements export pins and ephemeral pins. It migrates the directories that are
// at the wrong rank, one at a time (docs/internals/ranks.md).
package placement

import (
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/wire"
)

// Ephemeral pins are hidden xattrs. A directory's rank follows from them, its inode number and the
// number of ranks, so nothing else is stored.
const (
	DistributedXattr = "ceph.dir.pin.distributed" // 1 hashes every child directory to a rank
	RandomXattr      = "ceph.dir.pin.random"      // hashes this fraction of new descendants
	placedXattr      = "ceph.dir.pin.placed"      // marks a directory that one of them has exported
)

// pinOf returns the rank of an export pin, or NoRank.
func pinOf(in *cache.Inode) wire.Rank { return wire.Rank(in.Rec.ExportPin() - 1) }

func has(in *cache.Inode, xattr string) bool {
	_, ok := in.Rec.Xattr(xattr)
	return ok
}

// setXattr removes the xattr if the value is empty. It reports whether anything has changed.
func setXattr(in *cache.Inode, name, value string) bool {
	switch old, _ := in.Rec.Xattr(name); value {
	case string(old):
		return false
	case "":
		in.Rec.Xattrs = xattr.Drop(in.Rec.Xattrs, name)
	default:
		in.Rec.Xattrs = xattr.Set(in.Rec.Xattrs, name, []byte(value))
	}
	return true
}

// MarkPlaced records whether an ephemeral pin is the reason for a directory's next export.
func (p *Placer) MarkPlaced(in *cache.Inode, placed bool) {
	if placed && setXattr(in, placedXattr, "1") || !placed && setXattr(in, placedXattr, "") {
		p.Updates.SubmitInode(in)
	}
}

// Target returns the rank that an ephemeral pin chooses for a child of parent, or NoRank and "". The
// nearest pin of any kind wins. known is false while the replica of an ancestor is missing.
func (p *Placer) Target(parent *cache.Inode, ino wire.Ino) (to wire.Rank, why string, known bool) {
	if !p.Env.Several() || len(p.ephemeral) == 0 && !p.Ancestors.MayHaveRules() {
		return wire.NoRank, "", true
	}
	dir, known := replica.LocalDir(parent), true
	walk := p.Subtrees.Walk()
	for depth := 0; known && dir.Ino() != 0 && depth < ancestry.MaxSegments; depth++ {
		dir = dir.Visit(&walk)
		xattr, applies := RandomXattr, Drawn(ino, dir.Xattr(RandomXattr))
		if dir.Xattr(DistributedXattr) != nil {
			xattr, applies = DistributedXattr, depth == 0
		}
		if applies {
			why = fmt.Sprintf("%s of %s places it", xattr, p.Ancestors.DirPath(dir))
			return RankFor(ino, p.Env.FSMap.MaxRanks), why, true
		}
		if dir.Xattr(xattr) != nil || dir.Pinned() {
			break
		}
		dir, known = p.Ancestors.Parent(dir)
	}
	return wire.NoRank, "", known
}

// pinnedElsewhere reports whether a directory within a local subtree is pinned to another live rank.
func (p *Placer) pinnedElsewhere(in *cache.Inode) bool {
	to := pinOf(in)
	return to >= 0 && to != p.Env.Rank && p.Env.Several() && uint32(to) < p.Env.FSMap.MaxRanks &&
		in.Primary() != nil && !in.IsStray() && p.Subtrees.Get(in.Ino()) == nil
}

// overridden is the value of placedXattr on a directory that the balancer has moved from where an
// ephemeral pin had placed it.
const overridden = "0"

func isOverridden(in *cache.Inode) bool {
	value, _ := in.Rec.Xattr(placedXattr)
	return string(value) == overridden
}

// Hashed reports whether an ephemeral pin has chosen the rank of a directory.
func (p *Placer) Hashed(in *cache.Inode) bool {
	if isOverridden(in) || in.Parent() == nil {
		return false
	}
	if in.Parent().IsSystem() {
		return has(in, placedXattr)
	}
	_, why, _ := p.Target(in.Parent(), in.Ino())
	return why != ""
}

// Override precedes a move by the balancer. Ephemeral pins will not take the directory back.
func (p *Placer) Override(in *cache.Inode) {
	switch {
	case p.Hashed(in):
		setXattr(in, placedXattr, overridden)
		p.Updates.SubmitInode(in)
	case !isOverridden(in):
		p.MarkPlaced(in, false)
	}
}

// Holds names the export pin that keeps a directory at this rank, or returns "".
func (p *Placer) Holds(in *cache.Inode) (why string) {
	walk := p.Subtrees.Walk()
	for at := in; at != nil; at = at.Parent() {
		at = walk.Visit(at)
		switch pin := pinOf(at); {
		case at != in && has(at, DistributedXattr): // the nearest pin wins
			return ""
		case pin == wire.NoRank:
		case at == in:
			return fmt.Sprintf("it is pinned to rank %d", pin)
		default:
			return fmt.Sprintf("%s above it is pinned to rank %d", p.Ancestors.Path(at), pin)
		}
	}
	return ""
}

// RankFor picks one of n ranks by rendezvous hashing: a new rank takes its share from all others,
// and nothing moves between those.
func RankFor(ino wire.Ino, n uint32) (best wire.Rank) {
	most := uint64(0)
	for i := range n {
		if h := load.Mix(uint64(ino) ^ load.Mix(uint64(i)+1)); h > most {
			most, best = h, wire.Rank(i)
		}
	}
	return best
}

// Drawn reports whether a random pin of probability p selects a new directory.
func Drawn(ino wire.Ino, p []byte) bool {
	x, err := strconv.ParseFloat(string(p), 64)
	return err == nil && float64(load.Mix(uint64(ino)^0x72616e646f6d)>>11)/(1<<53) < x
}

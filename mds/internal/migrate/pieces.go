package migrate

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// A large subtree goes in pieces, so that no freeze is long: subdirectories or fragments first, each
// as an export of its own, and the root last. The pieces are then bounds, and rejoin the root at the
// importer. Each batch is chosen from a new read, because a piece may have been renamed, removed or
// refused. An interruption leaves a valid partition.
const (
	maxPieces    = 1000 // beside fragments; each costs a row in every journal segment
	piecesAtOnce = 32
	maxRefused   = 64
)

type pieces struct {
	running, done int
	peerDown      bool // one of the last batch found the importer inactive
	refused       []wire.Ino
	lastError     errno.Code
}

// shrink succeeds if the subtree can go as it is.
func (x *export) shrink() errno.Code {
	if x.reader.entries <= x.Config.Entries {
		return errno.OK
	}
	retiring := !x.Env.InService(x.To) // it takes no pieces, but will pass the dentry on
	if !retiring && len(x.pieces.refused) < maxRefused {
		for _, in := range x.choosePieces() {
			x.sendPiece(in)
		}
	}
	switch {
	case x.pieces.running > 0:
		x.restart(0)
		return x.q.Park(whyPieces)
	case x.reader.entries <= x.limit():
		return errno.OK
	case x.pieces.lastError == errno.ENOSPC:
		return errno.ENOSPC
	case x.pieces.lastError != errno.OK || retiring:
		return errno.EBUSY
	}
	return x.split()
}

// split makes fragments of a root that has too many entries or small subdirectories.
func (x *export) split() errno.Code {
	d, frag := x.Root.Dir(), (*cache.Dentry)(nil)
	if x.FragOf() != nil {
		d, frag = x.FragOf(), x.Root.Primary()
	}
	if d.Header.From == 0 && (frag != nil || len(d.Frags()) == 0) {
		if later := x.Frags.Split(d, frag); later {
			x.Env.OnNextMap(x.Env.Now+1e7, x.q.Waker())
			return x.q.Park(request.WaitNumbers)
		}
	}
	if d.Header.From == 0 {
		return errno.E2BIG // it was split already, or its range of hashes is too narrow
	}
	if row := x.Subtrees.FragRow(x.Root); row != nil {
		row.MustDetach, row.MustMerge = true, false
	}
	x.restart(0)
	return x.q.AwaitSplit(d)
}

// node is a directory of the subtree.
type node struct {
	in      *cache.Inode
	parent  *node
	entries int  // at any depth
	partial bool // not all are counted
	chosen  bool // it, or an ancestor
}

// measure lists the directories below the root, parents first.
func (x *export) measure() []*node {
	nodes, seen := []*node{{in: x.Root}}, 0
	for i := 0; i < len(nodes); i++ {
		n := nodes[i]
		d := n.in.Dir()
		if d == nil || !d.Complete() || seen > 2*subtree.MaxEntries || i > 0 && x.exports[n.in.Ino()] != nil {
			n.partial = true
			continue
		}
		cached, bare := subdirs(d)
		n.entries, n.partial = d.Len()-len(d.Frags()), len(bare) > 0
		seen += n.entries
		for _, in := range cached {
			nodes = append(nodes, &node{in: in, parent: n})
		}
	}
	for _, n := range slices.Backward(nodes[1:]) {
		n.parent.entries += n.entries
		n.parent.partial = n.parent.partial || n.partial
	}
	return nodes[1:]
}

// choosePieces returns the largest directories that fit into one freeze together. Failing that, it
// returns the smallest one that makes a difference, which then goes in pieces itself.
func (x *export) choosePieces() (batch []*cache.Inode) {
	var fit []*node
	var large *cache.Inode
	total, room := x.reader.entries, x.Config.Entries
	worthwhile, smallest := max(1, (total-room)/maxPieces), total/2+1
	if total > x.limit() {
		smallest = total
	}
	for _, n := range x.measure() {
		switch n.chosen = n.parent.chosen; {
		case n.chosen, slices.Contains(x.pieces.refused, n.in.Ino()):
		case x.options.Balancing && n.in.Rec.ExportPin() != 0:
			n.chosen = true // nothing below it may go
		case !n.in.IsFrag() && x.pieces.done >= maxPieces:
		case n.in.IsFrag() && large == nil && n.entries > 0 && (n.partial || n.entries > room):
			large = n.in
		case n.partial:
		case n.entries > room && n.entries < smallest:
			large, smallest = n.in, n.entries
		case n.entries >= worthwhile && n.entries <= room:
			n.chosen, fit = true, append(fit, n)
		}
	}
	if len(fit) == 0 && large != nil {
		return []*cache.Inode{large}
	}
	slices.SortStableFunc(fit, func(a, b *node) int { return b.entries - a.entries })
	sum := 0
	for _, n := range fit {
		if sum+n.entries > room || total-sum <= room || len(batch) == piecesAtOnce {
			break
		}
		batch, sum = append(batch, n.in), sum+n.entries
	}
	return batch
}

func (x *export) sendPiece(in *cache.Inode) {
	ino, isFrag, wake, p := in.Ino(), in.IsFrag(), x.q.Waker(), &x.pieces
	p.running++
	why := "it is a part of " + x.Ancestors.Path(x.Root)
	x.Start(Move{Ino: ino, To: x.To, Why: why, Options: x.options}, func(e errno.Code) {
		switch e {
		case errno.OK:
			x.Counts.Pieces++
			if !isFrag {
				p.done++
			}
		case errno.EAGAIN:
			p.peerDown = true
		default:
			p.refused, p.lastError = append(p.refused, ino), e
		}
		if p.running--; p.running == 0 {
			wake()
		}
	})
}

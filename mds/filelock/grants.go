package filelock

import (
	"cmp"
	"iter"

	"github.com/capstan-fs/capstan/wire"
)

// grants are the held ranges of a name space. A database may hold 100 000 in one file, so every
// search costs the logarithm of their number, plus what it finds. A Held in them never changes.
type grants struct {
	byOwner, byStart *node
	len              int
}

func ownerOrder(a, b *Held) int {
	return cmp.Or(compareOwners(a.Owner, b.Owner), cmp.Compare(a.Start, b.Start))
}

func startOrder(a, b *Held) int {
	return cmp.Or(cmp.Compare(a.Start, b.Start), compareOwners(a.Owner, b.Owner))
}

// add takes a range that overlaps no other of its owner.
func (g *grants) add(h *Held) {
	g.byOwner, g.byStart = g.byOwner.insert(h, ownerOrder), g.byStart.insert(h, startOrder)
	g.len++
}

func (g *grants) delete(h *Held) {
	g.byOwner, g.byStart = g.byOwner.delete(h, ownerOrder), g.byStart.delete(h, startOrder)
	g.len--
}

// all yields the ranges by owner, then by start.
func (g *grants) all(yield func(*Held) bool) { g.byOwner.ascend(Owner{}, 0, yield) }

// from does so from the first range of o that reaches offset, or else from the next owner.
func (g *grants) from(o Owner, offset uint64) iter.Seq[*Held] {
	return func(yield func(*Held) bool) { g.byOwner.ascend(o, offset, yield) }
}

// first returns the first range of o that overlaps [start, end], or nil.
func (g *grants) first(o Owner, start, end uint64) *Held {
	for h := range g.from(o, start) {
		if h.Owner == o && h.Start <= end {
			return h
		}
		break
	}
	return nil
}

// ofClient yields the ranges of one client.
func (g *grants) ofClient(client uint64) iter.Seq[*Held] {
	return func(yield func(*Held) bool) {
		g.byOwner.ascend(Owner{Client: client}, 0, func(h *Held) bool { return h.Owner.Client == client && yield(h) })
	}
}

// overlapping yields by start the ranges that overlap [start, end]; with writes, only write locks.
func (g *grants) overlapping(start, end uint64, writes bool) iter.Seq[*Held] {
	return func(yield func(*Held) bool) { g.byStart.search(start, end, writes, yield) }
}

// against yields the ranges that may conflict with h.
func (g *grants) against(h *Held) iter.Seq[*Held] {
	return g.overlapping(h.Start, h.End, h.Type != wire.LockWrite)
}

// node is a node of an AVL tree, and knows how far the ranges below it reach.
type node struct {
	held          *Held
	child         [2]*node
	end, writeEnd uint64
	height        int8
	writes        bool // writeEnd is valid
}

func (n *node) levels() int8 {
	if n == nil {
		return 0
	}
	return n.height
}

func (n *node) update() *node {
	n.height = 1 + max(n.child[0].levels(), n.child[1].levels())
	n.end, n.writeEnd, n.writes = n.held.End, 0, n.held.Type == wire.LockWrite
	if n.writes {
		n.writeEnd = n.end
	}
	for _, c := range n.child {
		if c != nil {
			n.end, n.writeEnd, n.writes = max(n.end, c.end), max(n.writeEnd, c.writeEnd), n.writes || c.writes
		}
	}
	return n
}

// lift makes the child on one side the root.
func (n *node) lift(side int) *node {
	top := n.child[side]
	n.child[side] = top.child[1-side]
	top.child[1-side] = n.update()
	return top.update()
}

func (n *node) balance() *node {
	for side, c := range n.child {
		if c.levels() > n.child[1-side].levels()+1 {
			if c.child[1-side].levels() > c.child[side].levels() {
				n.child[side] = c.lift(1 - side)
			}
			return n.lift(side)
		}
	}
	return n.update()
}

func (n *node) sideFor(h *Held, order func(a, b *Held) int) int { return max(order(h, n.held), 0) }

func (n *node) insert(h *Held, order func(a, b *Held) int) *node {
	if n == nil {
		return (&node{held: h}).update()
	}
	side := n.sideFor(h, order)
	n.child[side] = n.child[side].insert(h, order)
	return n.balance()
}

func (n *node) delete(h *Held, order func(a, b *Held) int) *node {
	switch {
	case n.held != h:
		side := n.sideFor(h, order)
		n.child[side] = n.child[side].delete(h, order)
	case n.child[0] == nil || n.child[1] == nil:
		return cmp.Or(n.child[0], n.child[1])
	default:
		next := n.child[1]
		for next.child[0] != nil {
			next = next.child[0]
		}
		n.held = next.held
		n.child[1] = n.child[1].delete(n.held, order)
	}
	return n.balance()
}

// ascend walks a tree in ownerOrder. One owner's ranges are disjoint, so their ends are in order too.
func (n *node) ascend(o Owner, offset uint64, yield func(*Held) bool) bool {
	if n == nil {
		return true
	}
	before := cmp.Or(compareOwners(n.held.Owner, o), cmp.Compare(n.held.End, offset)) < 0
	return (before || n.child[0].ascend(o, offset, yield) && yield(n.held)) && n.child[1].ascend(o, offset, yield)
}

// search walks a tree in startOrder. It returns false when nothing further can match.
func (n *node) search(start, end uint64, writes bool, yield func(*Held) bool) bool {
	if n == nil || n.end < start || writes && (!n.writes || n.writeEnd < start) {
		return true
	}
	if !n.child[0].search(start, end, writes, yield) || n.held.Start > end {
		return false
	}
	matches := n.held.End >= start && (!writes || n.held.Type == wire.LockWrite)
	return (!matches || yield(n.held)) && n.child[1].search(start, end, writes, yield)
}

package balancer

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A move pays only if its load goes on. Moving new files costs about as much as their creation did, so a
// new job is moved early or not at all.
const (
	// waryLooks is how long a load must last near one that has ended soon after its move.
	waryLooks = 15
	// entryNs is about what a move costs for each entry below the directory.
	entryNs = 20_000
)

// tree is the report of one rank, while a plan is made.
type tree struct {
	*Rank
	number wire.Rank
	nodes  []*node // parents first
	then   float64 // its load after the plan
	// scattered says that much of the load is in directories of which none matters alone.
	scattered bool
}

type node struct {
	*Dir
	parent    *node
	children  []*node
	wary      bool   // see steady.waryUntil
	lasting   bool   // its load has lasted long enough to pay for a move
	stays     string // why it must not move now
	blocker   *node  // at or below it, which must not go along
	divisible bool   // directories below it can share out most of its load
	planned   bool   // it, an ancestor or a descendant
}

func (n *node) movable() bool { return n.lasting && n.stays == "" && !n.planned }

// plan keeps other moves away from the ancestors and descendants.
func (n *node) plan() {
	for up := n.parent; up != nil; up = up.parent {
		up.planned = true
	}
	for below := []*node{n}; len(below) > 0; below = below[1:] {
		below[0].planned = true
		below = append(below, below[0].children...)
	}
}

func (b *Balancer) treeOf(r *Rank, now int64) *tree {
	t := &tree{Rank: r, number: r.Rank, then: r.Load}
	if lately := b.work[r.Rank].load.did; max(lately[0], lately[1]) < r.Load/2 { // its job has ended
		t.then = max(lately[0], lately[1])
	}
	byIno, rest := map[wire.Ino]*node{}, r.Load
	for i := range r.Dirs {
		n := &node{Dir: &r.Dirs[i], parent: byIno[r.Dirs[i].Up]}
		n.wary = b.look < b.seen[n.Ino].waryUntil || n.parent != nil && n.parent.wary
		n.lasting = b.lasting(n)
		if n.parent != nil {
			n.parent.children = append(n.parent.children, n)
		}
		if n.Load >= b.least(r) {
			rest -= n.Own
		}
		byIno[n.Ino] = n
		t.nodes = append(t.nodes, n)
	}
	t.scattered = rest >= r.Load/2
	for _, n := range slices.Backward(t.nodes) {
		if n.Stays != "" && !n.Entangled {
			n.blocker = n
		}
		if n.parent != nil {
			n.parent.blocker = cmp.Or(n.blocker, n.parent.blocker)
		}
		n.stays = b.stays(n, now)
		n.divisible = divisible(n)
	}
	return t
}

// mostlyRead is strict, because the lookups and caps around a create can cost five times the create itself.
func mostlyRead(d *Dir) bool { return d.Reads > 0.95*d.Load }

// readLooks is how long reads must last. Their clients will soon have cached all, unless a move takes
// their caps, and they cannot cache while it runs. That of a large tree may take all its time, and
// must then still cost only a tenth.
func readLooks(entries uint64) int { return int(min(30+entries/4, 10*patience)) }

func (b *Balancer) lasting(n *node) bool {
	needed := max(looks, b.looksToMove(n.Dir))
	if mostlyRead(n.Dir) {
		needed = max(needed, readLooks(n.Names))
	}
	if n.wary {
		needed = max(needed, waryLooks)
	}
	s := b.seen[n.Ino]
	return s.resting == 0 && s.age >= needed
}

func (b *Balancer) looksToMove(d *Dir) int {
	return int(float64(d.Names) * entryNs / float64(b.cfg.Interval))
}

// stays says why a directory must not be moved now; empty: it may.
func (b *Balancer) stays(n *node, now int64) string {
	switch h := b.held[n.Ino]; {
	case n.Stays != "":
		return n.Stays
	case h != nil && now < h.until:
		return h.why
	case n.blocker != nil:
		return fmt.Sprintf("%s is below it, and %s", n.blocker.Path, n.blocker.Stays)
	case b.tooLarge(n.Dir):
		return fmt.Sprintf("the %d entries below it would take too long", n.Names)
	}
	return ""
}

func (b *Balancer) tooLarge(d *Dir) bool { return b.looksToMove(d) > patience }

func divisible(n *node) bool {
	parts, load := 0, 0.0
	for _, child := range n.children {
		if child.divisible {
			parts++
		}
		if child.divisible || child.movable() {
			parts++
			load += child.Load
		}
	}
	return parts > 1 && load >= n.Load/2
}

// least is the load below which a directory does not matter alone.
func (b *Balancer) least(r *Rank) float64 { return b.cfg.MinGain * r.Load / 32 }

package load

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/wire"
)

// round sums the loads up the tree. It first finds the active directories and their ancestors, and
// then adds each to its parent, children first. So it visits a directory twice, whatever its depth.
// Renames between its turns can make a cycle of the nodes, which then count for nothing this time.
type round struct {
	*Tracker
	number   uint32
	unlisted []wire.Ino // active directories that have no node yet
	climbing *node      // the last node, whose parent is next
	nodes    map[wire.Ino]*node
	leaves   []*node // candidates: a node may have got children since
	added    int
	top      []*node // by falling load
}

type node struct {
	dir      wire.Ino
	parent   *node
	sum      totals
	children int32 // that have yet to add their sums
	order    int   // in which it was added to its parent; 0: not yet
	counted  bool  // sum includes its own load
}

// Sum begins a round unless one is running, and gives it a turn. The round also forgets idle
// directories. With few active directories it ends at once.
func (t *Tracker) Sum(e *env.Env) {
	if t.summing {
		return
	}
	t.advance(e.Now)
	r := &round{Tracker: t, number: t.summed + 1, unlisted: t.active, nodes: map[wire.Ino]*node{}}
	t.active, t.summing = nil, true
	if !r.run(e.Turn()) {
		e.Later(r.run)
	}
}

// Summing reports whether a round is running.
func (t *Tracker) Summing() bool { return t.summing }

// Hottest returns the roots of the busiest subtrees of the last round, by depth and then by load.
// It includes their ancestors. Some may have left the cache since.
func (t *Tracker) Hottest() []wire.Ino { return slices.Clone(t.hottest) }

func (r *round) run(turn env.Turn) (done bool) {
	for turn.Next() {
		switch {
		case r.climbing != nil:
			r.climb()
		case len(r.unlisted) > 0:
			r.list(r.unlisted[0])
			r.unlisted = r.unlisted[1:]
		case len(r.leaves) > 0:
			n := r.leaves[len(r.leaves)-1]
			r.leaves = r.leaves[:len(r.leaves)-1]
			r.add(n)
		default:
			r.finish()
			return true
		}
	}
	return false
}

func (r *round) node(dir wire.Ino) *node {
	n := r.nodes[dir]
	if n == nil {
		n = &node{dir: dir}
		r.nodes[dir], r.climbing = n, n
	}
	return n
}

func (r *round) list(dir wire.Ino) {
	c := r.host.Counter(dir)
	if n := r.nodes[dir]; c == nil || !c.listed || n != nil && n.counted {
		return
	}
	if c.listed = !r.idle(c) && inTree(dir); c.listed {
		n := r.node(dir)
		n.sum, n.counted = totals{r.sum(c.own), r.sum(c.changes), c.writer}, true
		r.active, r.leaves = append(r.active, dir), append(r.leaves, n)
	}
}

// inTree is false for system directories.
func inTree(dir wire.Ino) bool { return dir == wire.RootIno || dir >= wire.FirstFreeIno }

func (r *round) climb() {
	n := r.climbing
	r.climbing = nil
	if up := r.host.Parent(n.dir); inTree(up) && r.host.Counter(up) != nil {
		n.parent = r.node(up)
		n.parent.children++
	}
}

func (r *round) add(n *node) {
	if n.children > 0 || n.order != 0 {
		return
	}
	r.added++
	n.order = r.added
	if c := r.host.Counter(n.dir); c != nil {
		c.subtree, c.round = n.sum, r.number
	}
	if i, _ := slices.BinarySearchFunc(r.top, n, hotterFirst); i < r.MaxHottest {
		r.top = slices.Insert(r.top[:min(len(r.top), r.MaxHottest-1)], i, n)
	}
	if up := n.parent; up != nil {
		up.sum.add(n.sum)
		if up.children--; up.children == 0 {
			r.leaves = append(r.leaves, up)
		}
	}
}

// hotterFirst puts a parent before a child of the same load.
func hotterFirst(a, b *node) int { return cmp.Or(cmp.Compare(b.sum.all, a.sum.all), b.order-a.order) }

func (r *round) finish() {
	depth := map[*node]int{}
	for _, n := range r.top {
		depth[n] = depth[n.parent] + 1
	}
	slices.SortFunc(r.top, func(a, b *node) int {
		return cmp.Or(depth[a]-depth[b], cmp.Compare(b.sum.all, a.sum.all), cmp.Compare(a.dir, b.dir))
	})
	r.hottest = r.hottest[:0]
	for _, n := range r.top {
		r.hottest = append(r.hottest, n.dir)
	}
	r.summed, r.summing = r.number, false
}

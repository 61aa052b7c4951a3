// Package ordset has sorted sets that are immutable values. A change returns a new set that shares
// all but a logarithmic number of nodes with the old set, so old versions are cheap to keep and to
// compare. The sets are AVL trees.
package ordset

import "iter"

// Order sorts the elements of a set. Its zero value is used.
type Order[T any] interface{ Compare(a, b T) int }

// Set is a sorted set. The zero value is empty. Sets that are == have the same elements.
type Set[T any, O Order[T]] struct{ root *node[T] }

type node[T any] struct {
	left, right  *node[T]
	value        T
	size, height int32
}

func (n *node[T]) count() int32 {
	if n == nil {
		return 0
	}
	return n.size
}

func (n *node[T]) depth() int32 {
	if n == nil {
		return 0
	}
	return n.height
}

func join[T any](left *node[T], value T, right *node[T]) *node[T] {
	return &node[T]{left, right, value, left.count() + 1 + right.count(), max(left.depth(), right.depth()) + 1}
}

// balance is join for subtrees whose heights differ by up to two.
func balance[T any](l *node[T], value T, r *node[T]) *node[T] {
	switch tilt := l.depth() - r.depth(); {
	case tilt > 1 && l.left.depth() >= l.right.depth():
		return join(l.left, l.value, join(l.right, value, r))
	case tilt > 1:
		return join(join(l.left, l.value, l.right.left), l.right.value, join(l.right.right, value, r))
	case tilt < -1 && r.right.depth() >= r.left.depth():
		return join(join(l, value, r.left), r.value, r.right)
	case tilt < -1:
		return join(join(l, value, r.left.left), r.left.value, join(r.left.right, r.value, r.right))
	}
	return join(l, value, r)
}

// OfSorted returns the set of values that ascend strictly.
func OfSorted[T any, O Order[T]](values []T) Set[T, O] { return Set[T, O]{build(values)} }

func build[T any](values []T) *node[T] {
	if len(values) == 0 {
		return nil
	}
	mid := len(values) / 2
	return join(build(values[:mid]), values[mid], build(values[mid+1:]))
}

// Len is the number of elements.
func (s Set[T, O]) Len() int { return int(s.root.count()) }

// Find returns the element that is equal to value in the set's order.
func (s Set[T, O]) Find(value T) (found T, ok bool) {
	var order O
	for n := s.root; n != nil; {
		switch c := order.Compare(value, n.value); {
		case c < 0:
			n = n.left
		case c > 0:
			n = n.right
		default:
			return n.value, true
		}
	}
	return found, false
}

// With returns the set with value, which replaces an equal element.
func (s Set[T, O]) With(value T) Set[T, O] {
	n := s.root
	if n == nil {
		return Set[T, O]{join(nil, value, nil)}
	}
	var order O
	switch c := order.Compare(value, n.value); {
	case c < 0:
		return Set[T, O]{balance(Set[T, O]{n.left}.With(value).root, n.value, n.right)}
	case c > 0:
		return Set[T, O]{balance(n.left, n.value, Set[T, O]{n.right}.With(value).root)}
	}
	return Set[T, O]{join(n.left, value, n.right)}
}

// Without returns the set without value. It returns s itself if s lacks the value.
func (s Set[T, O]) Without(value T) Set[T, O] {
	if _, ok := s.Find(value); !ok {
		return s
	}
	return Set[T, O]{remove[T, O](s.root, value)}
}

func remove[T any, O Order[T]](n *node[T], value T) *node[T] {
	var order O
	switch c := order.Compare(value, n.value); {
	case c < 0:
		return balance(remove[T, O](n.left, value), n.value, n.right)
	case c > 0:
		return balance(n.left, n.value, remove[T, O](n.right, value))
	case n.right == nil:
		return n.left
	}
	next := n.right
	for next.left != nil {
		next = next.left
	}
	return balance(n.left, next.value, remove[T, O](n.right, next.value))
}

// All yields the elements in order.
func (s Set[T, O]) All() iter.Seq[T] {
	return func(yield func(T) bool) { s.root.walk(func(T) bool { return true }, yield) }
}

// From yields, in order, the elements that are not below first.
func (s Set[T, O]) From(first T) iter.Seq[T] {
	var order O
	return func(yield func(T) bool) {
		s.root.walk(func(value T) bool { return order.Compare(value, first) >= 0 }, yield)
	}
}

func (n *node[T]) walk(reached, yield func(T) bool) bool {
	if n == nil {
		return true
	}
	if reached(n.value) && (!n.left.walk(reached, yield) || !yield(n.value)) {
		return false
	}
	return n.right.walk(reached, yield)
}

// Since lists, in order, the elements that s has gained and lost since old. It skips the subtrees that
// the two sets share.
func (s Set[T, O]) Since(old Set[T, O]) (added, removed []T) {
	var order O
	var now, was cursor[T]
	now.push(s.root)
	was.push(old.root)
	for len(now)+len(was) > 0 {
		a, b := now.top(), was.top()
		switch {
		case a == b:
			now.pop()
			was.pop()
		case a.height() > 0 && a.height() >= b.height():
			now.open()
		case b.height() > 0:
			was.open()
		case b.node == nil || a.node != nil && order.Compare(a.node.value, b.node.value) < 0:
			added = append(added, now.pop().node.value)
		case a.node == nil || order.Compare(a.node.value, b.node.value) > 0:
			removed = append(removed, was.pop().node.value)
		default:
			now.pop()
			was.pop()
		}
	}
	return added, removed
}

// A cursor holds the rest of a set as a stack of parts, with the lowest part on top.
type cursor[T any] []part[T]

// A part is a whole subtree, or only the value of its root.
type part[T any] struct {
	node  *node[T]
	whole bool
}

func (p part[T]) height() int32 {
	if !p.whole {
		return 0
	}
	return p.node.height
}

func (c *cursor[T]) push(n *node[T]) {
	if n != nil {
		*c = append(*c, part[T]{n, true})
	}
}

func (c *cursor[T]) top() part[T] {
	if len(*c) == 0 {
		return part[T]{}
	}
	return (*c)[len(*c)-1]
}

func (c *cursor[T]) pop() part[T] {
	top := c.top()
	*c = (*c)[:len(*c)-1]
	return top
}

// open replaces the subtree on top by its three parts.
func (c *cursor[T]) open() {
	n := c.pop().node
	c.push(n.right)
	*c = append(*c, part[T]{node: n})
	c.push(n.left)
}

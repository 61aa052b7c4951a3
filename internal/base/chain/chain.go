// Package chain is a list whose elements carry their own links, for what is in millions and moves often: caps by session,
// leases, caches by last use, operations under way. container/list takes an allocation and a pointer more for each.
//
//	type lease struct {
//		chain.Links[lease]
//		…
//	}
//	var leases chain.List[lease, *lease]
package chain

// Links makes the struct that embeds it an element. It may be in one list at a time.
type Links[T any] struct{ prev, next *T }

// Next is the element behind, nil: it is the last one, or in no list.
func (l *Links[T]) Next() *T { return l.next }

func (l *Links[T]) links() *Links[T] { return l }

// Element is a pointer to a struct that embeds Links.
type Element[T any] interface {
	*T
	links() *Links[T]
}

// List of elements; the zero value is empty.
type List[T any, P Element[T]] struct {
	first, last *T
	n           int
}

// Len is how many there are.
func (l *List[T, P]) Len() int { return l.n }

// First is nil when there is none.
func (l *List[T, P]) First() P { return l.first }

// Last is nil when there is none.
func (l *List[T, P]) Last() P { return l.last }

// Add puts x, which is in no list, behind all others.
func (l *List[T, P]) Add(x P) { l.insert(l.last, x, nil) }

// AddFirst puts x, which is in no list, before all others.
func (l *List[T, P]) AddFirst(x P) { l.insert(nil, x, l.first) }

func (l *List[T, P]) insert(prev, x, next P) {
	l.n++
	*x.links() = Links[T]{prev, next}
	if prev != nil {
		prev.links().next = x
	} else {
		l.first = x
	}
	if next != nil {
		next.links().prev = x
	} else {
		l.last = x
	}
}

// Remove takes x, which is in this list, out.
func (l *List[T, P]) Remove(x P) {
	l.n--
	k := x.links()
	prev, next := P(k.prev), P(k.next)
	if prev != nil {
		prev.links().next = next
	} else {
		l.first = next
	}
	if next != nil {
		next.links().prev = prev
	} else {
		l.last = prev
	}
	*k = Links[T]{}
}

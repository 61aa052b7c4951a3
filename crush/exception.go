package crush

import (
	"cmp"
	"slices"
)

// ExceptionsAt returns the exceptions for x, in the order in which they apply. The caller must not
// change them.
func (m *Map) ExceptionsAt(x uint64) []Exception {
	first, _ := slices.BinarySearchFunc(m.Exceptions, x, compareX)
	end := first
	for end < len(m.Exceptions) && m.Exceptions[end].X == x {
		end++
	}
	return m.Exceptions[first:end:end]
}

// WithExceptions removes the exceptions in off and then adds those in on. It equals a call of
// WithException for each, but copies the list only once.
func (m *Map) WithExceptions(off, on []Exception) Map {
	if len(off)+len(on) == 0 {
		return *m
	}
	runs := map[uint64][]Exception{}
	edit := func(e Exception) {
		run, edited := runs[e.X]
		if !edited {
			run = slices.Clone(m.ExceptionsAt(e.X))
		}
		run = slices.DeleteFunc(run, func(o Exception) bool { return o.From == e.From })
		if e.From != e.To {
			run = slices.Insert(run, 0, e)
		}
		runs[e.X] = run
	}
	for _, e := range off {
		edit(Exception{X: e.X, From: e.From, To: e.From})
	}
	for _, e := range on {
		edit(e)
	}
	var xs []uint64
	var all []Exception
	for x, run := range runs {
		xs, all = append(xs, x), append(all, run...)
	}
	slices.Sort(xs)
	slices.SortStableFunc(all, func(a, b Exception) int { return cmp.Compare(a.X, b.X) })
	return m.ReplaceExceptions(xs, all)
}

// ReplaceExceptions replaces all exceptions for the inputs xs by those in with. Both are sorted by
// X. The result shares its other lists with m.
func (m *Map) ReplaceExceptions(xs []uint64, with []Exception) Map {
	n, rest := *m, m.Exceptions
	if len(xs) == 0 {
		return n
	}
	n.Exceptions = make([]Exception, 0, len(rest)+len(with))
	for _, x := range xs {
		i, _ := slices.BinarySearchFunc(rest, x, compareX)
		n.Exceptions, rest = append(n.Exceptions, rest[:i]...), rest[i:]
		for len(rest) > 0 && rest[0].X == x {
			rest = rest[1:]
		}
		for len(with) > 0 && with[0].X == x {
			n.Exceptions, with = append(n.Exceptions, with[0]), with[1:]
		}
	}
	n.Exceptions = append(n.Exceptions, rest...)
	return n
}

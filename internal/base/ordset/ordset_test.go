package ordset

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// counting sorts integers, and counts its comparisons.
type counting struct{}

var comparisons int

func (counting) Compare(a, b int) int {
	comparisons++
	return cmp.Compare(a, b)
}

func balanced(n *node[int]) bool {
	return n == nil || max(n.left.depth()-n.right.depth(), n.right.depth()-n.left.depth()) <= 1 && balanced(n.left) && balanced(n.right)
}

func without(all, some []int) []int {
	return slices.DeleteFunc(slices.Clone(all), func(v int) bool { return slices.Contains(some, v) })
}

func TestEveryVersionMatchesAMap(t *testing.T) {
	rng, model := seeds.Rand(t), map[int]bool{}
	versions, contents := []Set[int, counting]{{}}, [][]int{nil}
	for range 3000 {
		s, v := versions[len(versions)-1], rng.IntN(200)
		if rng.IntN(2) == 0 {
			s, model[v] = s.With(v), true
		} else {
			s = s.Without(v)
			delete(model, v)
		}
		want := slices.Sorted(maps.Keys(model))
		from := rng.IntN(200)
		skipped, has := slices.BinarySearch(want, from)
		if _, found := s.Find(from); found != has || s.Len() != len(want) || !balanced(s.root) || !slices.Equal(slices.Collect(s.From(from)), want[skipped:]) {
			t.Fatalf("the set has %v, want %v", slices.Collect(s.All()), want)
		}
		old := rng.IntN(len(versions))
		added, removed := s.Since(versions[old])
		if !slices.Equal(added, without(want, contents[old])) || !slices.Equal(removed, without(contents[old], want)) {
			t.Fatalf("from %v to %v, %v were added and %v removed", contents[old], want, added, removed)
		}
		versions, contents = append(versions, s), append(contents, want)
	}
}

func TestAChangeAndItsDifferenceSkipMostElements(t *testing.T) {
	values := make([]int, 100_000)
	for i := range values {
		values[i] = i
	}
	old := OfSorted[int, counting](values)
	comparisons = 0
	added, removed := old.Without(50_000).With(100_000).Since(old)
	if len(added) != 1 || len(removed) != 1 || comparisons > 400 {
		t.Errorf("%v added and %v removed, with %d comparisons", added, removed, comparisons)
	}
}

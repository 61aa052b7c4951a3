package chain

import (
	"math/rand"
	"slices"
	"testing"
)

type item struct {
	Links[item]
	num int
}

// A list holds what a slice does after the same steps.
func TestLikeASlice(t *testing.T) {
	rng := rand.New(rand.NewSource(1))
	var l List[item, *item]
	var model []*item
	for n := range 5000 {
		switch x := (&item{num: n}); {
		case len(model) > 0 && rng.Intn(5) < 2:
			i := rng.Intn(len(model))
			l.Remove(model[i])
			if model[i].Next() != nil {
				t.Fatalf("step %d: what was removed leads back into the list", n)
			}
			model = slices.Delete(model, i, i+1)
		case rng.Intn(2) == 0:
			l.Add(x)
			model = append(model, x)
		default:
			l.AddFirst(x)
			model = slices.Insert(model, 0, x)
		}
		i := 0
		for x := l.First(); x != nil; x = x.Next() {
			if i == len(model) || model[i] != x {
				t.Fatalf("step %d: element %d is %d", n, i, x.num)
			}
			i++
		}
		if i != len(model) || l.Len() != i || i > 0 && l.Last() != model[i-1] || i == 0 && l.Last() != nil {
			t.Fatalf("step %d: %d elements, Len says %d, there should be %d", n, i, l.Len(), len(model))
		}
	}
}

package agenda

import (
	"cmp"
	"math/rand"
	"slices"
	"testing"
)

// Things come out by time, and of one time in the order in which they were added, whatever came out meanwhile.
func TestInOrder(t *testing.T) {
	type thing struct {
		at  int64
		num int
	}
	rng := rand.New(rand.NewSource(1))
	var a Agenda[int]
	var model []thing
	for n := range 5000 {
		if rng.Intn(5) < 3 || len(model) == 0 {
			at := rng.Int63n(50)
			a.Add(at, n)
			model = append(model, thing{at, n})
			continue
		}
		first := slices.MinFunc(model, func(x, y thing) int { return cmp.Or(cmp.Compare(x.at, y.at), cmp.Compare(x.num, y.num)) })
		model = slices.DeleteFunc(model, func(x thing) bool { return x == first })
		if next := a.Next(); next != first.at {
			t.Fatalf("the next one is due at %d, not at %d", next, first.at)
		}
		if at, num := a.Take(); at != first.at || num != first.num {
			t.Fatalf("%d of %d comes, not %d of %d", num, at, first.num, first.at)
		}
	}
	for a.Len() > 0 {
		a.Take()
	}
	if a.Next() != Never {
		t.Error("an empty one has something due")
	}
}

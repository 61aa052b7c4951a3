package timer

import (
	"cmp"
	"maps"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/capstan-fs/capstan/internal/testkit/property"
)

func TestNextIsTheEarliestDeadlineWithoutATick(t *testing.T) {
	property.Check(t, func(t *rapid.T) {
		var q Queue
		var timers [8]Timer
		var deadline [8]int64
		queued := map[int]int64{}
		for range 100 {
			i, at := rapid.IntRange(0, 7).Draw(t, "timer"), rapid.Int64Range(1, 50).Draw(t, "at")
			switch rapid.IntRange(0, 3).Draw(t, "op") {
			case 0:
				q.Set(&timers[i], at)
				deadline[i], queued[i] = at, at
			case 1:
				q.Advance(&timers[i], at)
				deadline[i] = min(at, cmp.Or(deadline[i], at))
				queued[i] = deadline[i]
			case 2:
				q.Stop(&timers[i])
				deadline[i] = 0
				delete(queued, i)
			case 3:
				q.Tick(at)
				maps.DeleteFunc(queued, func(_ int, due int64) bool { return due <= at })
			}
			if want := cmp.Or(slices.Sorted(maps.Values(queued))...); q.Next() != want {
				t.Fatalf("next tick at %d, want %d", q.Next(), want)
			}
			if want := deadline[i] != 0 && deadline[i] <= at; timers[i].Due(at) != want {
				t.Fatalf("deadline %d: due at %d is %v", deadline[i], at, !want)
			}
		}
	})
}

package filelock

import (
	"math/rand"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestGrantsAgreeWithAList(t *testing.T) {
	rng := rand.New(rand.NewSource(1))
	var g grants
	var list []*Held
	for range 5000 {
		start := uint64(rng.Intn(3000))
		h := &Held{Owner: Owner{uint64(rng.Intn(3)), uint64(rng.Intn(3))}, Type: wire.LockRead + wire.LockType(rng.Intn(2)),
			Start: start, End: start + uint64(rng.Intn(30))}
		want := slices.DeleteFunc(slices.Clone(list), func(o *Held) bool {
			return !overlap(o, h) || o.Type == wire.LockRead && h.Type == wire.LockRead
		})
		slices.SortFunc(want, startOrder)
		if !slices.Equal(slices.Collect(g.against(h)), want) {
			t.Fatalf("against %v: %v, want %v", h, slices.Collect(g.against(h)), want)
		}
		i := slices.IndexFunc(list, func(o *Held) bool { return o.Owner == h.Owner && overlap(o, h) })
		switch own := g.first(h.Owner, h.Start, h.End); {
		case i < 0 && own == nil:
			g.add(h)
			list = append(list, h)
			slices.SortFunc(list, ownerOrder)
		case i >= 0 && own == list[i]:
			g.delete(own)
			list = slices.Delete(list, i, i+1)
		default:
			t.Fatalf("the first range of the owner of %v is not %v", h, own)
		}
	}
	if !slices.Equal(slices.Collect(g.all), list) || g.len != len(list) {
		t.Errorf("%d ranges, want %d in order", g.len, len(list))
	}
}

func TestALockLooksOnlyAtRangesThatItOverlaps(t *testing.T) {
	const ranges = 20_000
	g := NewGraph(1, 0, 0)
	table := g.NewTable()
	at := func(i uint64) wire.FileLock { return wire.FileLock{Type: wire.LockWrite, Start: 2 * i, End: 2 * i} }
	for i := range uint64(ranges) {
		if out, _, _ := table.Lock(at(i), 1, 0); out != Granted {
			t.Fatalf("range %d: %v", i, out)
		}
	}
	for i := range uint64(ranges) {
		if out, _, _ := table.Lock(at(i), 2, 0); out != Conflict {
			t.Fatalf("range %d of another client: %v", i, out)
		}
	}
	if n, levels := g.TakeWork(), table.spaces[0].held.byStart.levels(); n > ranges || levels > 20 {
		t.Errorf("%d comparisons for %d conflicts, in a tree of %d levels", n, ranges, levels)
	}
}

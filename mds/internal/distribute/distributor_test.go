package distribute

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// recorder stands in for the Migrator.
type recorder struct {
	moves []migrate.Move
	done  []func(errno.Code)
}

func (r *recorder) Start(mv migrate.Move, done func(errno.Code)) {
	r.moves, r.done = append(r.moves, mv), append(r.done, done)
}

func TestSplitsMakeEvenSharesOfFewFragments(t *testing.T) {
	for n := 2; n <= maxRanks; n++ {
		widths := []uint64{cache.MaxFrags}
		for !even(widths, n) {
			i := slices.Index(widths, slices.Max(widths)) // as job.split does
			if widths[i]*uint64(n) <= cache.MaxFrags/dirfrag.Fanout {
				t.Fatalf("%d ranks: fragments of %d are not small enough", n, widths[i])
			}
			part := widths[i] / dirfrag.Fanout
			widths[i] = part
			for range dirfrag.Fanout - 1 {
				widths = append(widths, part)
			}
			if len(widths) > 8*n {
				t.Fatalf("%d ranks: %d fragments are not enough", n, len(widths))
			}
		}
		if len(widths) < n {
			t.Errorf("%d ranks: %d fragments", n, len(widths))
		}
	}
}

func TestFragmentsGoTogetherAndFailuresAreRetried(t *testing.T) {
	f, rec := ranktest.New(0), &recorder{}
	d := &Distributor{Deps: Deps{Locator: f.Locator, Migrator: rec}}
	dir, result := f.Add(f.Root, "d", record.ModeDir), errno.OK
	for i := range uint64(8) {
		f.Add(dir, cache.FragName(i*cache.MaxFrags/8), record.ModeDir)
	}
	d.Start(dir.Ino(), []wire.Rank{0, 1, 2, 3}, "test", func(e errno.Code) { result = e })
	for range maxTries {
		*rec = recorder{}
		d.Run()
		var shares [4]int
		for i, mv := range rec.moves {
			shares[mv.To]++
			rec.done[i](errno.ETIMEDOUT)
		}
		f.Env.Now += retryNs
		if shares != [4]int{0, 2, 2, 2} {
			t.Fatalf("exports by rank: %v", shares)
		}
	}
	if result != errno.ETIMEDOUT || d.Running(dir.Ino()) {
		t.Errorf("after the last try: errno %d, running %v", result, d.Running(dir.Ino()))
	}
}

func TestIdleFragmentReturns(t *testing.T) {
	f, rec := ranktest.New(0), &recorder{}
	d := &Distributor{Deps: Deps{Locator: f.Locator, Migrator: rec}}
	f.Subtrees.Set(record.Subtree{Ino: 2 << 40, State: record.Imported, Rank: 1, Name: cache.FragName(0)})
	for i := range idleIntervals + 5 {
		f.Env.Now++
		d.ReturnIdle(1, 100)
		if len(rec.moves) != i/idleIntervals {
			t.Fatalf("interval %d: %+v", i, rec.moves)
		}
	}
}

package retire

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

// recorder stands in for the Migrator.
type recorder struct {
	moves []migrate.Move
	done  []func(errno.Code)
}

func (r *recorder) Start(mv migrate.Move, done func(errno.Code)) {
	r.moves, r.done = append(r.moves, mv), append(r.done, done)
}

func setup() (*ranktest.Fixture, *Evacuator, *recorder) {
	f, rec := ranktest.New(2), &recorder{}
	f.SetRanks(2)
	return f, New(f.Locator, rec), rec
}

func TestRepeatedFailuresLiftTheFreezeBudget(t *testing.T) {
	f, v, rec := setup()
	f.Subtrees.Set(record.Subtree{Ino: 1 << 40, State: record.Imported, Rank: 1})
	for try := range budgetedTries + 1 {
		for range 2 { // the second run finds the export in progress
			f.Env.Now += retryNs
			v.Run()
		}
		if len(rec.moves) != try+1 || rec.moves[try].To != 1 || rec.moves[try].Patient != (try == budgetedTries) {
			t.Fatalf("try %d: %+v", try, rec.moves)
		}
		rec.done[try](errno.ETIMEDOUT)
	}
}

func TestFileFollowsItsFirstDentry(t *testing.T) {
	f, v, rec := setup()
	if !v.Done(nil) {
		t.Error("an empty rank may not stop")
	}
	in := f.Add(f.Cache.LinksDir(0).Inode(), "f", record.ModeReg)
	in.Rec.Backs = []record.Backpointer{{Dir: 2 << 40, Name: "f"}} // allocated by rank 1
	v.Run()
	f.Flush()
	if len(rec.moves) != 1 || rec.moves[0].To != 1 || v.Done(nil) {
		t.Errorf("moves %+v, done %v", rec.moves, v.Done(nil))
	}
}

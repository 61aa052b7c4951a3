package mon

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestAGivenUpPGIsClosedUntilItsLossesAreMarked(t *testing.T) {
	w := newWorld(t, 3)
	for _, id := range []int{1, 2, 0} {
		w.do(bootOf(id, 2, 2))
	}
	before := w.s.OSD
	w.refuses(EAGAIN, &PGGiveUp{PG: pg0, Member: mb(0, 1), Checked: before.Epoch - 1}) // that OSD's version is unknown
	w.do(&PGGiveUp{PG: pg0, Member: mb(0, 1), Checked: before.Epoch})
	closed := w.s.OSD
	if !closed.Closed(pg0) || closed.Closed(wire.PGID{Pool: DataPool}) {
		t.Fatalf("losses: %+v", closed.Losses)
	}
	for level, want := range map[wire.Level][]clustermap.Loss{wire.Level3: nil, wire.Level4: closed.Losses} {
		next, err := before.ApplyDelta(closed.EncodeChanges(closed.ChangesSince(before), level))
		if err != nil || !slices.Equal(next.Losses, want) {
			t.Errorf("the delta for level %d: %+v, %v", level, next, err)
		}
	}

	older := bootOf(0, 2, 3)
	older.Level = wire.Level3
	w.refuses(EOPNOTSUPP, older)

	w.do(&PGsReopen{UpTo: before.Epoch})
	if !w.s.OSD.Closed(pg0) {
		t.Error("a repair that began before the loss has reopened the PG")
	}
	w.do(&PGsReopen{UpTo: closed.Epoch})
	if w.s.OSD.Closed(pg0) || !w.s.OSD.HadLoss(pg0) {
		t.Errorf("after the repair: %+v", w.s.OSD.Losses)
	}
}

package placement

import (
	"fmt"
	"maps"
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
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

func setup() (*ranktest.Fixture, *Placer, *recorder) {
	f, rec := ranktest.New(0), &recorder{}
	f.SetRanks(3)
	replicas := replica.New(replica.Deps{Locator: f.Locator}, f.Sessions.Quiet)
	return f, New(Deps{Locator: f.Locator, Updates: f.Updates, Ancestors: &replicas.Ancestors, Migrator: rec}), rec
}

func TestNearestPinWins(t *testing.T) {
	for _, c := range []struct{ outer, inner, want string }{
		{RandomXattr, "", RandomXattr + " of /a places it"},
		{RandomXattr, DistributedXattr, DistributedXattr + " of /a/b places it"},
		{RandomXattr, "export", ""},
		{DistributedXattr, "", ""},
	} {
		f, p, _ := setup()
		a := f.Add(f.Root, "a", record.ModeDir)
		b := f.Add(a, "b", record.ModeDir)
		setXattr(a, c.outer, "1")
		if c.inner == "export" {
			b.Rec.SetExportPin(1)
		} else if c.inner != "" {
			setXattr(b, c.inner, "1")
		}
		p.NoteXattrs(a)
		if _, why, known := p.Target(b, 99); why != c.want || !known {
			t.Errorf("%+v: %q, known %v", c, why, known)
		}
	}
}

func TestDistributedPinExportsChildrenOneAtATime(t *testing.T) {
	f, p, rec := setup()
	setXattr(f.Root, DistributedXattr, "1")
	want, got := map[wire.Ino]wire.Rank{}, map[wire.Ino]wire.Rank{}
	for i := range 12 {
		if ino := f.Add(f.Root, fmt.Sprint(i), record.ModeDir).Ino(); RankFor(ino, 3) != 0 {
			want[ino] = RankFor(ino, 3)
		}
	}
	for i := range len(want) {
		p.Run()
		p.Run()
		if len(rec.moves) != i+1 {
			t.Fatalf("%d moves have ended, and %d begun", i, len(rec.moves))
		}
		got[rec.moves[i].Ino] = rec.moves[i].To
		rec.done[i](errno.OK)
	}
	if len(got) == 0 || !maps.Equal(got, want) {
		t.Errorf("moved %v, want %v", got, want)
	}
}

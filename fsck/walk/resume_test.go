package walk

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/internal/base/checkstate"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

var errKilled = errors.New("killed")

// versioned gives the objects of a synthetic tree versions, and brings a state.
type versioned struct {
	*synthetic
	dir     string
	state   *checkstate.State
	writes  map[string]uint64       // by object
	listAs  func(ob *wire.PGObject) // may be nil
	budget  atomic.Int64            // reads of pages until the run is killed
	objects int                     // directories and index objects
}

func newVersioned(t *testing.T, dirs int) *versioned {
	return &versioned{synthetic: newSynthetic(t, dirs), dir: t.TempDir(), writes: map[string]uint64{}}
}

func (v *versioned) CheckState() *checkstate.State    { return v.state }
func (v *versioned) Origin() checkstate.Origin        { return checkstate.Origin{Epoch: 1} }
func (v *versioned) Continues(checkstate.Origin) bool { return true }

func (v *versioned) version(object string) wire.Version {
	return wire.Version{Interval: 1, N: v.writes[object]}
}

func (v *versioned) Do(ctx context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	if ops[0].Kind == wire.ObjOmapRange && !mds.IsSnapshotObject(obj.Name) && v.budget.Add(-1) < 0 {
		return 0, nil, errKilled
	}
	e, res, err := v.synthetic.Do(ctx, obj, ops)
	if last := len(ops) - 1; e == 0 && ops[last].Kind == wire.ObjStat {
		res[last].Version = v.version(obj.Name)
	}
	return e, res, err
}

func (v *versioned) List(ctx context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	if pool == syntheticParams.MetaPool {
		v.objects = 0
	}
	return v.synthetic.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
		objs[0].Version = v.version(objs[0].Name)
		if v.listAs != nil {
			v.listAs(&objs[0])
		}
		if pool == syntheticParams.MetaPool {
			v.objects++
		}
		each(objs, done, total)
	})
}

// run is one process, which may read so many pages. It returns how many it has read.
func (v *versioned) run(t *testing.T, budget int64) (rep *Report, pages int64, err error) {
	t.Helper()
	if v.state, err = checkstate.Open(v.dir, v); err != nil {
		t.Fatal(err)
	}
	v.budget.Store(budget)
	v.requests.Store(0)
	rep, err = Check(t.Context(), v, syntheticParams, nil)
	if err := v.state.Close(); err != nil {
		t.Fatal(err)
	}
	return rep, v.requests.Load(), err
}

func (v *versioned) finish(t *testing.T) (*Report, int64) {
	t.Helper()
	rep, pages, err := v.run(t, 1<<40)
	if err != nil {
		t.Fatal(err)
	}
	return rep, pages
}

func codesOf(rep *Report) (codes []fsck.Code) {
	for i := range rep.Findings {
		codes = append(codes, rep.Findings[i].Code)
	}
	return codes
}

// No single run gets far, but together they read each page about once.
func TestKilledChecksAddUp(t *testing.T) {
	whole, all := newVersioned(t, 500).finish(t)
	v, read := newVersioned(t, 500), int64(0)
	const lostPages = 3 // in one run: those of the two index objects, but for the last of each
	for run := range all/100 + 3 {
		rep, pages, err := v.run(t, 100)
		read += pages
		if errors.Is(err, errKilled) {
			continue
		}
		if err != nil || len(rep.Findings) > 0 || rep.Sum != whole.Sum || rep.Reused == 0 {
			t.Fatalf("%+v, %v; want %+v", rep, err, whole.Sum)
		}
		if read > all+lostPages*run {
			t.Errorf("the runs read %d pages, and one whole run reads %d", read, all)
		}
		return
	}
	t.Fatalf("no end after %d of %d pages", read, all)
}

func TestAResumedCheckSeesWhatHasChanged(t *testing.T) {
	v, victim := newVersioned(t, 20), fileIno(3, 1) // its index has one page
	change := func(keep func(wire.Ino) bool) {
		v.keep = keep
		v.writes[mds.IndexObjectName(victim)]++
	}
	v.finish(t)
	change(func(ino wire.Ino) bool { return ino != victim })
	if rep, pages := v.finish(t); !slices.Equal(codesOf(rep), []fsck.Code{fsck.IndexWrong}) || pages != 1 || rep.Reused != v.objects-1 {
		t.Errorf("after the damage: %d pages were read for %+v", pages, rep)
	}
	change(nil)
	if rep, pages := v.finish(t); len(rep.Findings) > 0 || pages != 1 {
		t.Errorf("after its repair: %d pages were read for %+v", pages, rep)
	}
}

func TestOnlyAListedVersionOfASoundObjectIsReused(t *testing.T) {
	for name, listAs := range map[string]func(*wire.PGObject){
		"an older OSD": func(ob *wire.PGObject) { ob.Version = wire.Version{} },
		"damage":       func(ob *wire.PGObject) { ob.Damage = wire.DamageChecksum },
	} {
		v := newVersioned(t, 20)
		_, all := v.finish(t)
		v.listAs = listAs
		if rep, pages := v.finish(t); rep.Reused != 0 || pages != all {
			t.Errorf("%s: reused %d objects, and read %d of %d pages", name, rep.Reused, pages, all)
		}
	}
}

// The state has a damaged index, and the store a sound one under the same version.
func TestARepairIgnoresTheState(t *testing.T) {
	v := newVersioned(t, 20)
	v.keep = func(ino wire.Ino) bool { return ino != fileIno(3, 1) }
	if rep, _ := v.finish(t); len(rep.Findings) != 1 {
		t.Fatalf("found %v", codesOf(rep))
	}
	v.keep = nil
	var err error
	if v.state, err = checkstate.Open(v.dir, v); err != nil {
		t.Fatal(err)
	}
	rep, err := Repair(t.Context(), v, syntheticParams, RepairOptions{UndoPath: filepath.Join(t.TempDir(), "undo"), Allowed: func() error { return errKilled }})
	if err := errors.Join(err, v.state.Close()); err != nil || len(rep.Findings) > 0 || rep.Reused > 0 {
		t.Errorf("%+v, %v", rep, err)
	}
}

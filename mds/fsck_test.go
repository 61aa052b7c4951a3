package mds_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

type viewed struct {
	mu sync.Mutex
	s  mds.StoreView
}

func (v *viewed) Do(_ context.Context, obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	v.mu.Lock()
	defer v.mu.Unlock()
	e, res := v.s.Do(obj, ops)
	return e, res, nil
}

func (v *viewed) List(_ context.Context, pool uint32, each func([]wire.PGObject, int, int)) error {
	v.mu.Lock()
	objs := v.s.List(pool)
	v.mu.Unlock()
	each(objs, 1, 1)
	return nil
}

func params(s mds.StoreView) fsck.Params {
	p := fsck.Params{MetaPool: s.Cfg.MetaPool, DataPool: s.Cfg.DataPool, ObjectSize: s.Cfg.ObjectSize, InoRanges: s.Cfg.InoRanges, Live: s.Live, Down: s.Down}
	for _, c := range s.More {
		p.Others = append(p.Others, fsck.Other{Rank: c.Rank, InoRanges: c.InoRanges})
	}
	return p
}

func init() {
	mds.RepairStore = func(t testing.TB, s mds.StoreView, undo string) (out []string, mended bool) {
		t.Helper()
		rep, err := walk.Repair(context.Background(), &viewed{s: s}, params(s), walk.RepairOptions{UndoPath: undo, Allowed: func() error { return nil }})
		if err != nil {
			t.Fatal(err)
		}
		for _, f := range rep.Findings {
			out = append(out, f.Text())
		}
		return out, rep.Exit() == walk.ExitRepaired
	}
	mds.TryRepair = func(s mds.StoreView, undo string) error {
		_, err := walk.Repair(context.Background(), &viewed{s: s}, params(s), walk.RepairOptions{UndoPath: undo, Allowed: func() error { return nil }})
		return err
	}
	mds.RepairBeside = func(t testing.TB, s mds.StoreView, undo string) (out []string, refused bool) {
		t.Helper()
		opt := walk.RepairOptions{UndoPath: undo, Allowed: func() error { return nil }}
		rep, err := walk.Repair(context.Background(), &viewed{s: s}, params(s), opt)
		if errors.Is(err, walk.ErrRanksRun) {
			return []string{err.Error()}, true
		} else if err != nil {
			t.Fatal(err)
		}
		for _, f := range rep.Findings {
			out = append(out, f.Text())
		}
		if !rep.Startable() {
			t.Fatalf("the rank stays down:\n%s", strings.Join(out, "\n"))
		}
		return out, false
	}
	mds.UndoStore = func(t testing.TB, s mds.StoreView, undo string) {
		t.Helper()
		f, err := os.Open(undo)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		if _, err := walk.Undo(context.Background(), &viewed{s: s}, params(s), "", f); err != nil {
			t.Fatal(err)
		}
	}
	mds.CheckStore = func(t testing.TB, s mds.StoreView) (out []string) {
		rep, err := walk.Check(context.Background(), &viewed{s: s}, params(s), nil)
		if err != nil {
			t.Fatal(err)
		}
		if rep.Readings > 1 {
			out = append(out, fmt.Sprintf("%d readings until nothing was found", rep.Readings))
		}
		if rep.Rechecked > 0 {
			out = append(out, fmt.Sprintf("%d findings were rechecked", rep.Rechecked))
		}
		for _, f := range rep.Findings {
			out = append(out, f.Text())
		}
		return out
	}
}

package mds

import (
	"sort"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// StoreView is a world's object store for those who may import what imports this package
// (fsck_test.go).
type StoreView struct {
	Do   func(wire.ObjectID, []wire.ObjOp) (uint32, []wire.ObjResult)
	List func(pool uint32) []wire.PGObject
	Cfg  Config
	Live bool
	More []Config    // further ranks
	Down []wire.Rank // those that a repair may change while the others run
}

// CheckStore is set by fsck_test.go.
var CheckStore func(t testing.TB, s StoreView) []string

// RepairStore and UndoStore are, too: what was found, and whether all of it is mended; undo is the file of old bytes.
var (
	RepairStore func(t testing.TB, s StoreView, undo string) (found []string, mended bool)
	UndoStore   func(t testing.TB, s StoreView, undo string)
)

// fsck has the store judged as it lies, the rank dead or at rest: nothing may be found, at
// whatever moment it died.
func (w *world) fsck(when string) {
	w.t.Helper()
	for _, f := range CheckStore(w.t, w.view()) {
		w.t.Errorf("fsck %s: %s", when, f)
	}
}

func (w *world) view() StoreView {
	list := func(pool uint32) (out []wire.PGObject) {
		for k, o := range w.store {
			if k.Pool == pool {
				out = append(out, wire.PGObject{Name: k.Name, Size: uint64(len(o.Data))})
			}
		}
		sort.Slice(out, func(i, j int) bool { return out[i].Name < out[j].Name })
		return out
	}
	do := w.apply
	if w.between != nil {
		do = func(obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult) {
			w.between()
			return w.apply(obj, ops)
		}
	}
	var more []Config
	if w.rk != nil {
		for _, x := range w.rk.w[1:] {
			more = append(more, x.cfg)
		}
	}
	return StoreView{do, list, w.cfg, w.between != nil, more, nil}
}

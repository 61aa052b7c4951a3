package mds

import (
	"math"
	"testing"

	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// applyTo runs a vector of operations, and fails the test if the store does not know one of them.
func applyTo(tb testing.TB, s objects.Store, id wire.ObjectID, ops ...wire.ObjOp) (uint32, []wire.ObjResult) {
	e, res, err := s.Apply(id, ops)
	if err != nil {
		tb.Fatal(err)
	}
	return e, res
}

// The following methods reach the store directly, so the world's counters do not see them.

func (w *world) write(id wire.ObjectID, off int, b []byte) {
	applyTo(w.t, w.store, id, wire.ObjOp{Kind: wire.ObjWrite, Off: uint64(off), Data: b})
}

// omap returns a copy of an object's omap. An absent object has an empty one.
func (w *world) omap(id wire.ObjectID) map[string][]byte {
	return w.pairs(id, wire.ObjOp{Kind: wire.ObjOmapRange, Max: math.MaxInt32})
}

// omapValue returns nil if the key or the object is absent.
func (w *world) omapValue(id wire.ObjectID, key string) []byte {
	return w.pairs(id, wire.ObjOp{Kind: wire.ObjOmapGet, Keys: []string{key}})[key]
}

// xattrs returns a copy of an object's xattrs. An absent object has none.
func (w *world) xattrs(id wire.ObjectID) map[string][]byte {
	return w.pairs(id, wire.ObjOp{Kind: wire.ObjGetXattrs})
}

func (w *world) pairs(id wire.ObjectID, op wire.ObjOp) map[string][]byte {
	_, res := applyTo(w.t, w.store, id, op)
	values := map[string][]byte{}
	for _, kv := range res[0].Pairs {
		values[kv.Key] = kv.Val
	}
	return values
}

// limitAnswer shortens the answer to op, as an OSD does with a large one.
func (w *world) limitAnswer(op *wire.ObjOp, res *wire.ObjResult) {
	switch {
	case op.Kind == wire.ObjOmapGet && w.getMax > 0 && len(res.Pairs) >= w.getMax:
		res.Pairs = res.Pairs[:w.getMax]
		res.More = res.Pairs[w.getMax-1].Key != op.Keys[len(op.Keys)-1]
	case op.Kind == wire.ObjList:
		var l wire.ObjListing
		if err := wire.Unmarshal(res.Data, &l); err != nil {
			w.t.Fatal(err)
		}
		if len(l.Objects) > wire.MaxListed {
			l.Objects, l.Next = l.Objects[:wire.MaxListed], l.Objects[wire.MaxListed].Index
			*res = l.Results()[0]
		}
	}
}

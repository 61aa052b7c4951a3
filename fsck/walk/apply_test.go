package walk

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/fsck"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// omap is an object as OSDs serve it: neither an operation nor an answer may be of any size.
type omap struct {
	Objects
	t     *testing.T
	store objects.Store
}

func (o *omap) Do(_ context.Context, _ wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult, error) {
	errno, res, err := o.store.Apply(wire.ObjectID{}, ops)
	size := 0
	for i := range res {
		for _, kv := range slices.Concat(ops[i].Pairs, res[i].Pairs) {
			size += len(kv.Key) + len(kv.Val)
		}
	}
	if size > 8<<20 {
		o.t.Errorf("%v with %d bytes", ops[0].Kind, size)
	}
	return errno, res, err
}

// A repair that puts the names of a large directory back, and the record of how to undo it, are made of operations that OSDs take.
func TestALargeChangeComesInSmallOperations(t *testing.T) {
	o := &omap{t: t, store: objects.Store{}}
	c := &fsck.Change{}
	for i := range 80 {
		c.Set = append(c.Set, wire.KV{Key: fmt.Sprint(i), Val: make([]byte, 256<<10-100)})
	}
	if err := apply(t.Context(), o, c); err != nil {
		t.Fatal(err)
	}
	_, stored, err := o.store.Apply(wire.ObjectID{}, []wire.ObjOp{{Kind: wire.ObjOmapRange, Max: 1000}})
	if err != nil {
		t.Fatal(err)
	}
	if len(stored[0].Pairs) != len(c.Set) {
		t.Errorf("%d of %d names are there", len(stored[0].Pairs), len(c.Set))
	}
	old, err := someOmap(func(ops ...wire.ObjOp) ([]wire.ObjResult, error) {
		_, res, err := o.Do(t.Context(), wire.ObjectID{}, ops)
		return res, err
	}, c)
	if err != nil || len(old) != len(c.Set) || old[79].Val == nil {
		t.Errorf("%d old values, %v", len(old), err)
	}
}

package walk

import (
	"context"
	"slices"
	"sync"
	"testing"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// stubbornOSD has damaged objects and layers, and accepts only the loss of the one that a step names.
type stubbornOSD struct {
	DamagedObjects
	mu      sync.Mutex
	damaged []string
	full    bool
}

func (o *stubbornOSD) ListDamaged(_ context.Context, _ uint32, each func([]wire.PGObject, int, int)) error {
	for _, name := range o.damaged {
		each([]wire.PGObject{{Name: name, Damage: wire.DamageShards}}, 1, 1)
	}
	return nil
}

func (o *stubbornOSD) change(_ context.Context, op mds.ObjectOp) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.damaged = slices.DeleteFunc(o.damaged, func(name string) bool {
		layer, head := wire.ParseLayer(name)
		return !o.full && head == op.Obj.Name && uint64(layer) == op.Ops[0].Off
	})
	return nil
}

func TestAcceptGoesOnOrSaysWhatIsLeft(t *testing.T) {
	chosen, other := wire.DataObject(2, 100, 0), wire.DataObject(2, 101, 0)
	for full, wantLeft := range map[bool]int{false: 0, true: 3} {
		o := &stubbornOSD{full: full}
		o.damaged = []string{other.Name, chosen.Name, wire.LayerName(4, chosen.Name), wire.LayerName(5, chosen.Name)}
		left, err := acceptObjects(t.Context(), o, o.change, map[wire.ObjectID]bool{chosen: true})
		if err != nil || len(left) != wantLeft || len(o.damaged) != wantLeft+1 || o.damaged[0] != other.Name {
			t.Errorf("full %v: %q are damaged, and it reports %+v, %v", full, o.damaged, left, err)
		}
	}
}

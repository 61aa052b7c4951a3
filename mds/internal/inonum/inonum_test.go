package inonum

import (
	"maps"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/wire"
)

type reservations []func()

func (r *reservations) Reserve(_ wire.Ino, durable func()) journal.Pos {
	*r = append(*r, durable)
	return journal.Pos(len(*r))
}

func TestNumbersAreDurableBeforeUseAndNeverRepeat(t *testing.T) {
	var log reservations
	var first, second Table
	first.Start(log.Reserve, []uint64{3})
	first.Refill()
	if pos := first.Refill(); pos != 1 || first.Available() != 0 {
		t.Fatalf("%d reservations, %d numbers before any is durable", pos, first.Available())
	}
	log[0]()
	ino := first.Take()
	second.Replay(first.Reserved(), first.Reserved()+1)
	second.Start(log.Reserve, []uint64{3})
	second.Refill()
	log[1]()
	next := second.Take()
	if ino != 3<<40 || next != ino+chunk || !second.Burned(ino) || second.Burned(next) || !second.Exhausted() {
		t.Errorf("took %v, then %v from %+v", ino, next, second)
	}
}

// omaps is the set of keys of all objects.
type omaps map[string]bool

func (o omaps) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, _ objio.Done) {
	for _, op := range ops {
		for _, kv := range op.Pairs {
			o[obj.Name+"/"+kv.Key] = true
		}
		for _, key := range op.Keys {
			delete(o, obj.Name+"/"+key)
		}
	}
}

func TestIndexGroupsByObjectAndKeepsTombstonesUntilExpiry(t *testing.T) {
	store, at := omaps{"index.1/1003": true}, []byte{1}
	x := NewIndex(store, 0)
	n := x.Update(0, []Entry{{0x1001, at}, {0x2000, at}, {0x1002, at}, {0x1003, nil}}, objio.Ignore)
	x.RemoveAfter(0x1001, 10)
	x.RemoveAfter(0x2000, 11)
	x.Expired(10)
	if n != 2 || !maps.Equal(store, omaps{"index.1/1002": true, "index.2/2000": true}) {
		t.Errorf("%d writes left %v", n, store)
	}
}

package inonum

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/sim/objects"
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

// omaps applies operations at once, and never answers.
type omaps struct{ objects.Store }

func (o omaps) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, _ objio.Done) {
	_, _, err := o.Apply(obj, ops)
	must.NoErr(err, "apply to %v", obj)
}

// keys lists the keys of all objects, in order.
func (o omaps) keys() (keys []string) {
	for _, obj := range o.List(0) {
		_, res, err := o.Apply(wire.ObjectID{Name: obj.Name}, []wire.ObjOp{{Kind: wire.ObjOmapRange, Max: 100}})
		must.NoErr(err, "read %s", obj.Name)
		for _, kv := range res[0].Pairs {
			keys = append(keys, obj.Name+"/"+kv.Key)
		}
	}
	return keys
}

func TestIndexGroupsByObjectAndKeepsTombstonesUntilExpiry(t *testing.T) {
	store, at := omaps{objects.Store{}}, []byte{1}
	store.Do(0, wire.ObjectID{Name: "index.1"}, []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: "1003", Val: at}}}}, nil)
	x := NewIndex(store, 0)
	n := x.Update(0, []Entry{{0x1001, at}, {0x2000, at}, {0x1002, at}, {0x1003, nil}}, objio.Ignore)
	x.RemoveAfter(0x1001, 10)
	x.RemoveAfter(0x2000, 11)
	x.Expired(10)
	if n != 2 || !slices.Equal(store.keys(), []string{"index.1/1002", "index.2/2000"}) {
		t.Errorf("%d writes left %v", n, store.keys())
	}
}

// queued applies operations when run is called.
type queued struct {
	omaps
	ops []func()
}

func (q *queued) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	q.ops = append(q.ops, func() {
		errno, res, err := q.Apply(obj, ops)
		must.NoErr(err, "apply to %v", obj)
		done(errno, res)
	})
}

func (q *queued) run(n int) {
	for ; n > 0 && len(q.ops) > 0; n-- {
		op := q.ops[0]
		q.ops = q.ops[1:]
		op()
	}
}

func TestAnEmptyIndexObjectGoesUnlessAnotherRankFillsIt(t *testing.T) {
	const steps = 3 // the removal of the last key, the read, and the removal of the object
	for before := range steps + 1 {
		store, at := &queued{omaps: omaps{objects.Store{}}}, []byte{1}
		x, other := NewIndex(store, 0), NewIndex(store.omaps, 0)
		other.Update(0, []Entry{{0x1001, at}}, objio.Ignore)
		x.Update(0, []Entry{{0x1001, nil}}, objio.Ignore)
		store.run(before)
		if before == steps && len(store.Store) != 0 {
			t.Errorf("the empty object stays")
		}
		other.Update(0, []Entry{{0x1002, at}}, objio.Ignore)
		store.run(steps)
		if got := store.keys(); !slices.Equal(got, []string{"index.1/1002"}) {
			t.Errorf("an entry that was written after %d steps: %v", before, got)
		}
	}
}

func TestALeapLeavesTheNumbersOfAnotherHistory(t *testing.T) {
	firstAfterLeap := func(salt uint64) wire.Ino {
		var log reservations
		var table Table
		table.Start(log.Reserve, []uint64{3})
		table.Refill()
		table.Leap(salt)
		log[0]() // the reservation from before the leap
		if table.Available() != 0 || table.MayLeap() {
			t.Fatalf("after a leap: %+v", table)
		}
		table.Refill()
		log[1]()
		return table.Take() - 3<<rangeBits
	}
	one, other := firstAfterLeap(7), firstAfterLeap(8)
	if min(one, other) < 1<<31 || max(one, other) > 1<<33 || max(one, other)-min(one, other) < 1<<20 {
		t.Errorf("two histories go on %d and %d numbers into the range", one, other)
	}
}

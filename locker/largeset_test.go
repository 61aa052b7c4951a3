package locker

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// keyCounter counts how often a sort asks for its key.
type keyCounter struct {
	*testObject
	asked *int
}

func (o keyCounter) Key() Key {
	*o.asked++
	return o.key
}

func TestLargeSetIsSortedQuicklyAndHasEachLockOnce(t *testing.T) {
	const n = 2000
	var set LockSet
	asked := 0
	for i := range n {
		o := keyCounter{newObject(wire.Ino(n-i), IAuth), &asked}
		o.locks[0].Init(IAuth, o)
		set.Rd(&o.locks[0])
		set.Rd(set.At(i / 2))
	}
	if held, _ := set.Acquire(New(&testHost{})); !held || set.Len() != n || asked > 40*n {
		t.Fatalf("held: %v, %d locks, %d keys compared", held, set.Len(), asked)
	}
	for i := range n {
		set.Rd(set.At(i))
		if set.At(i).Object().Key().Ino != wire.Ino(i+1) || set.Len() != n {
			t.Fatalf("lock %d of %d is %v", i, set.Len(), set.At(i))
		}
	}
}

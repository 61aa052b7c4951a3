package rankjournal

import (
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

func TestHeaderReadAddressesTheRanksHeader(t *testing.T) {
	obj, ops := Location{Pool: 3, Rank: 12}.HeaderRead()
	want := []wire.ObjOp{{Kind: wire.ObjRead, Len: journal.EncodedHeader}}
	if obj != (wire.ObjectID{Pool: 3, Name: "journal.12.head"}) || !reflect.DeepEqual(ops, want) {
		t.Errorf("read %+v of %v", ops, obj)
	}
}

func TestDataReadStaysWithinOneObject(t *testing.T) {
	for _, c := range []struct {
		at          journal.Pos
		name        string
		off, length uint64
	}{
		{0, "journal.12.00000000", 0, 100},
		{journal.ObjectBytes - 8, "journal.12.00000000", journal.ObjectBytes - 8, 8},
		{26*journal.ObjectBytes + 8, "journal.12.0000001a", 8, 100},
	} {
		obj, ops := Location{Pool: 3, Rank: 12}.DataRead(c.at, 100)
		want := []wire.ObjOp{{Kind: wire.ObjRead, Off: c.off, Len: c.length}}
		if obj != (wire.ObjectID{Pool: 3, Name: c.name}) || !reflect.DeepEqual(ops, want) {
			t.Errorf("position %d: read %+v of %v", c.at, ops, obj)
		}
	}
}

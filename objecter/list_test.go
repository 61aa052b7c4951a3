package objecter

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// The objecter's map has one PG; the OSD knows that the pool has been split into seven.
func TestListingMergesPagesOfASplitPool(t *testing.T) {
	const pgNum, end = 7, 1 << 22
	var stored []uint64
	for i := range uint64(100) {
		stored = append(stored, i*i*i)
	}
	pgOf := func(index uint64) uint32 { return clustermap.PGNumOf(wire.DataObject(1, 9, index).Name, pgNum) }
	answer := func(op wire.ObjOp) []byte {
		l := wire.ObjListing{Next: end, PGNum: pgNum}
		for _, i := range stored {
			if i >= op.Off && pgOf(i) == pgOf(op.Off) {
				l.Objects = append(l.Objects, wire.ListedObject{Index: i})
			}
		}
		if len(l.Objects) > int(op.Max) {
			l.Objects, l.Next = l.Objects[:op.Max], l.Objects[op.Max].Index
		}
		return l.Results()[0].Data
	}
	o, _, osds := setup(t)
	var got []uint64
	page := make(chan result, 1)
	request := func(from uint64) {
		o.Submit(wire.DataObject(1, 9, from), wire.ListObjects(from, end, 3), Options{}, func(r Result, err error) { page <- result{r, err} })
	}
	request(0)
	for from := uint64(0); from < end; {
		select {
		case g := <-osds[0].got:
			data := answer(g.op.Ops[0])
			if err := g.c.SendNow(g.tid, &wire.OSDReply{Ops: []wire.ObjResult{{DataLen: uint32(len(data))}}}, data); err != nil {
				t.Fatal(err)
			}
		case p := <-page:
			l, err := wire.DecodeListing(p.r.Ops, from, end)
			if err != nil {
				t.Fatal(p.err, err)
			}
			for _, obj := range l.Objects {
				got = append(got, obj.Index)
			}
			if from = l.Next; from < end {
				request(from)
			}
		}
	}
	if !slices.Equal(got, stored) {
		t.Errorf("listed %v", got)
	}
}

package objecter

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// listedPool is an OSD's view of the objects of one file, in a pool that has been split into pgNum PGs.
type listedPool struct {
	pgNum uint32
	byPG  map[uint32][]uint64
}

func newListedPool(pgNum uint32, stored []uint64) listedPool {
	p := listedPool{pgNum: pgNum, byPG: map[uint32][]uint64{}}
	for _, index := range stored {
		p.byPG[p.pgOf(index)] = append(p.byPG[p.pgOf(index)], index)
	}
	return p
}

func (p listedPool) pgOf(index uint64) uint32 {
	return clustermap.PGNumOf(wire.DataObject(1, 9, index).Name, p.pgNum)
}

func (p listedPool) answer(op wire.ObjOp) []byte {
	l := wire.ObjListing{Next: op.Off + op.Len, PGNum: p.pgNum}
	for _, index := range p.byPG[p.pgOf(op.Off)] {
		if index >= op.Off && index < l.Next {
			l.Objects = append(l.Objects, wire.ListedObject{Index: index})
		}
	}
	if len(l.Objects) > int(op.Max) {
		l.Objects, l.Next = l.Objects[:op.Max], l.Objects[op.Max].Index
	}
	return l.Results()[0].Data
}

// list pages through the indexes below end with an objecter whose map has one PG.
func (p listedPool) list(t *testing.T, end uint64, perPG uint32) (indexes []uint64, requests int) {
	o, _, osds := setup(t)
	page := make(chan result, 1)
	request := func(from uint64) {
		o.Submit(wire.DataObject(1, 9, from), wire.ListObjects(from, end, perPG), Options{}, func(r Result, err error) { page <- result{r, err} })
	}
	request(0)
	for from := uint64(0); from < end; {
		select {
		case g := <-osds[0].got:
			requests++
			data := p.answer(g.op.Ops[0])
			if err := g.c.SendNow(g.tid, &wire.OSDReply{Ops: []wire.ObjResult{{DataLen: uint32(len(data))}}}, data); err != nil {
				t.Fatal(err)
			}
		case answered := <-page:
			l, err := wire.DecodeListing(answered.r.Ops, from, end)
			if err != nil {
				t.Fatal(answered.err, err)
			}
			for _, obj := range l.Objects {
				indexes = append(indexes, obj.Index)
			}
			if from = l.Next; from < end {
				request(from)
			}
		}
	}
	return indexes, requests
}

func TestListingMergesPagesOfASplitPool(t *testing.T) {
	var stored []uint64
	for i := range uint64(100) {
		stored = append(stored, i*i*i)
	}
	if got, _ := newListedPool(7, stored).list(t, 1<<22, 3); !slices.Equal(got, stored) {
		t.Errorf("listed %v", got)
	}
}

func TestListingAsksEachPGOnceForEachPage(t *testing.T) {
	for _, c := range []struct {
		pgNum                 uint32
		objects, mostRequests int
	}{
		{pgNum: 32768, objects: 4096, mostRequests: 4096},
		{pgNum: 1024, objects: 3 * listPage, mostRequests: 3 * 1024},
	} {
		stored := make([]uint64, c.objects)
		for i := range stored {
			stored[i] = uint64(i)
		}
		got, requests := newListedPool(c.pgNum, stored).list(t, uint64(c.objects), wire.MaxListed)
		const forTheSplit = 3 // each page begins with the one PG of the objecter's map
		if !slices.Equal(got, stored) || requests > c.mostRequests+forTheSplit {
			t.Errorf("%d requests listed %d of %d objects in %d PGs", requests, len(got), c.objects, c.pgNum)
		}
	}
}

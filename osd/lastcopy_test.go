package osd

import (
	"encoding/binary"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/repair"
	"github.com/capstan-fs/capstan/wire"
)

// The object "o" of these tests has three blocks, of which the second is bad.
const badBlockAt, badBlockEnd = 4096, 8192

var threeBlocks = strings.Repeat("abc", 4096)

// withLastCopyAway returns a trio in which only osd.2, which is down, has that block.
func withLastCopyAway(t *testing.T) *trio {
	w := newTrio(t)
	w.put("o", threeBlocks)
	w.away(2)
	for _, store := range w.stores[:2] {
		store.DamageAt(testPG, "o", badBlockAt, badBlockEnd-badBlockAt)
	}
	if errno := w.op("o", wire.ObjOp{Kind: wire.ObjRead, Off: badBlockAt, Len: 1}).Msg.Errno; errno != object.EIO {
		t.Fatalf("the read of the bad block has errno %d", errno)
	}
	return w
}

// request is one step on "o", with its sender and the snapshot that it must keep.
type request struct {
	from wire.Instance
	keep *wire.Keep
	step wire.ObjOp
}

var (
	aMount = wire.Instance{Kind: wire.KindClient, Nonce: 5}
	aRank  = wire.Instance{Kind: wire.KindMDS, Nonce: 6}
	aTool  = wire.Instance{Kind: wire.KindTool, Nonce: 7}
)

func writeStep(off uint64, n uint32) wire.ObjOp {
	return wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: make([]byte, n), DataLen: n}
}

func (w *trio) wantErrno(r request, want uint32) {
	w.t.Helper()
	w.tid++
	m := &wire.OSDOp{Epoch: 1, Oldest: w.tid, PG: testPG, Object: "o", Keep: r.keep, Ops: []wire.ObjOp{r.step}}
	w.prefetch(0, m)
	w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: r.from, Msg: m, Data: r.step.Data})
	w.run(60)
	if reply, answered := w.replies[w.tid]; !answered {
		w.t.Fatal("no answer")
	} else if reply.Msg.Errno != want {
		w.t.Errorf("errno %d, want %d", reply.Msg.Errno, want)
	}
}

func TestABadBlockIsNeitherCutNorCopiedWhileADownOSDMayHaveIt(t *testing.T) {
	snapshot := &wire.Keep{ID: 7}
	for name, r := range map[string]request{
		"truncation within the block": {aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockAt + 1}},
		"overwrite after a snapshot":  {aMount, snapshot, writeStep(badBlockAt, badBlockEnd-badBlockAt)},
		"copy into a clone":           {aMount, nil, wire.ObjOp{Kind: wire.ObjUnreadable, Excl: true}},
	} {
		t.Run(name, func(t *testing.T) {
			w := withLastCopyAway(t)
			w.wantErrno(r, object.EIO)
			w.learning(3)
			w.run(60)
			w.wantContent("o", []byte(threeBlocks))
			w.wantErrno(r, 0)
		})
	}
}

var cutBadBlock = request{aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockAt + 1}}

func (w *trio) hasGoodBlock(i int) bool {
	return w.stores[i].Holds("o", badBlockAt, []byte(threeBlocks[badBlockAt:badBlockEnd]))
}

func TestAnOlderVersionRepairsABlock(t *testing.T) {
	for name, r := range map[string]request{
		"truncation behind it":     {aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockEnd + 1}},
		"write before it":          {aMount, nil, writeStep(0, 1)},
		"append":                   {aMount, nil, writeStep(uint64(len(threeBlocks)), 1)},
		"removal after a snapshot": {aRank, &wire.Keep{ID: 7}, wire.ObjOp{Kind: wire.ObjRemove}},
		"hole before it":           {aMount, nil, wire.ObjOp{Kind: wire.ObjZero, Len: badBlockAt}},
	} {
		t.Run(name, func(t *testing.T) {
			w := withLastCopyAway(t)
			w.wantErrno(r, 0)
			w.learning(3)
			w.run(60)
			if !w.hasGoodBlock(0) || !w.hasGoodBlock(2) {
				t.Error("the block is not repaired")
			}
		})
	}
}

func TestALearnerKeepsABlockThatItsCopyLacks(t *testing.T) {
	w := withLastCopyAway(t)
	w.wantErrno(request{aMount, nil, writeStep(0, 1)}, 0)
	w.lose = func(_ wire.OSDID, m wire.Message) bool { return m.WireType() == wire.TObjFetched }
	w.learning(3)
	w.run(100)
	newest, _ := w.stores[0].Stat(testPG, "o")
	if w.hasGoodBlock(0) || !w.hasGoodBlock(2) || !w.stores[2].Sound(testPG, "o", newest.Version) {
		t.Error("the learner alone should have the whole object")
	}
}

func TestAnOverwrittenBlockIsNotRepairedWithItsOldContent(t *testing.T) {
	sealed := func(s string) string {
		sum := crc32.Checksum([]byte(s), crc32.MakeTable(crc32.Castagnoli))
		return string(binary.LittleEndian.AppendUint32([]byte(s), sum))
	}
	for older, newer := range map[string]string{"older": "newer", sealed("older"): sealed("newer")} {
		w := newTrio(t)
		w.put("o", older)
		w.away(2)
		w.put("o", newer)
		w.stores[0].Damage(testPG, "o")
		w.stores[1].Damage(testPG, "o")
		w.learning(3)
		w.run(200)
		if got, errno := w.get("o"); errno != object.EIO {
			t.Errorf("%q reads as %q", newer, got)
		}
	}
}

func TestDamageIsKnownToANewPrimaryAfterARestart(t *testing.T) {
	w := withLastCopyAway(t)
	w.stores[2].Damage(testPG, "o")
	w.run(3)
	for i := range w.osds {
		w.startFrom(i, w.stores[i].Image())
	}
	w.configure(3, []wire.OSDID{1, 0})
	w.run(30)
	if s := w.osds[1].Query(w.now)[0]; s.Broken != 1 {
		t.Errorf("the new primary reports %+v", s)
	}
	w.configure(4, []wire.OSDID{0, 1})
	w.put("o", "rewritten")
	w.run(150)
	if list := w.stores[1].Meta(testPG, repair.ListKey); len(list) > 0 {
		t.Errorf("the member still lists %q", list[0].Val)
	}
}

// withStray returns a trio whose PG is complete without osd.2. Only that has the second block of "o",
// and nobody knows.
func withStray(t *testing.T) *trio {
	w := newTrio(t)
	w.put("o", threeBlocks)
	w.put("sound", "data")
	w.configure(2, []wire.OSDID{0, 1})
	pools := w.osds[2].env.Map.Pools
	pool := pools[testPG.Pool]
	pool.Size = 2
	pools[testPG.Pool] = pool
	for _, store := range w.stores[:2] {
		store.DamageAt(testPG, "o", badBlockAt, 1)
	}
	return w
}

func TestAFormerMemberKeepsWhatCannotBeReadBack(t *testing.T) {
	w := withStray(t)
	if unread, _ := w.osds[2].ReadBack(); unread != 1 {
		t.Errorf("%d PGs are unread", unread)
	}
	w.lose = func(_ wire.OSDID, m wire.Message) bool { return m.WireType() == wire.TObjFetched }
	w.run(800)
	if _, damaged := w.osds[2].ReadBack(); damaged != 1 || w.stores[2].Count(testPG) != 1 || !w.hasGoodBlock(2) {
		t.Fatalf("it has %d objects, and %d PGs need them", w.stores[2].Count(testPG), damaged)
	}
	w.lose = nil
	w.run(200)
	if !w.hasGoodBlock(0) || len(w.stores[2].PGs()) > 0 {
		t.Errorf("repaired: %v; the former member has %v", w.hasGoodBlock(0), w.stores[2].PGs())
	}
}

func TestAFormerMemberDoesNotWaitForAPrimaryOfAnOlderRelease(t *testing.T) {
	w := withStray(t)
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		switch m := m.(type) {
		case *wire.OSDPing:
			m.Stray = nil
		case *wire.OSDPong:
			m.ReadsBack = false
		}
		return false
	}
	w.run(800)
	if pgs := w.stores[2].PGs(); len(pgs) > 0 {
		t.Errorf("it still has %v", pgs)
	}
}

func TestADownOSDPreventsNoRemedyForABadBlock(t *testing.T) {
	for name, r := range map[string]request{
		"overwrite":            {aMount, nil, writeStep(badBlockAt, badBlockEnd-badBlockAt)},
		"truncation before it": {aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockAt}},
		"removal":              {aRank, nil, wire.ObjOp{Kind: wire.ObjRemove}},
		"acceptance":           {aTool, nil, wire.ObjOp{Kind: wire.ObjAcceptLoss}},
	} {
		t.Run(name, func(t *testing.T) {
			w := withLastCopyAway(t)
			w.wantErrno(r, 0)
			w.wantErrno(request{aMount, nil, writeStep(0, 1)}, 0)
		})
	}
}

func TestADownOSDStopsNoJournalAndNoRepair(t *testing.T) {
	withLastCopyAway(t).wantErrno(request{aRank, nil, writeStep(uint64(len(threeBlocks)), 1)}, 0)
	withLastCopyAway(t).wantErrno(request{aTool, nil, lostdata.RevivedStep()}, 0)
}

func TestACutResumesWhenTheDownOSDIsRemoved(t *testing.T) {
	w := withLastCopyAway(t)
	w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) { delete(m.OSDs, 2) })
	w.run(300)
	w.wantErrno(cutBadBlock, 0)
}

func TestACutFailsUntilTheReturnedOSDHasAnswered(t *testing.T) {
	w := withLastCopyAway(t)
	w.lose = func(to wire.OSDID, _ wire.Message) bool { return to == 2 }
	w.learning(3)
	w.run(300)
	w.wantErrno(cutBadBlock, object.EIO)
	w.lose = nil
	w.run(300)
	w.wantContent("o", []byte(threeBlocks))
}

func TestATruncationWithinABlockThatIsBadEverywhereCommits(t *testing.T) {
	w := newTrio(t)
	w.put("o", threeBlocks)
	for _, store := range w.stores {
		store.DamageAt(testPG, "o", badBlockAt, badBlockEnd-badBlockAt)
	}
	w.wantErrno(request{aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockAt + 1}}, 0)
	if errno := w.op("o", wire.ObjOp{Kind: wire.ObjRead, Off: badBlockAt, Len: 1}).Msg.Errno; errno != object.EIO {
		t.Errorf("the last byte has errno %d", errno)
	}
	for i, o := range w.osds {
		if bad := o.pgs[testPG].objects.BadBlocks("o"); len(bad) != 1 || bad[0] != (wire.Extent{Off: badBlockAt, Len: 1}) {
			t.Errorf("the bad bytes of osd.%d are %v", i, bad)
		}
	}
}

package osd

import (
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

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

var (
	cutBadBlock      = request{aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockAt + 2}}
	overwriteKeeping = request{aMount, &wire.Keep{ID: 7}, writeStep(badBlockAt, badBlockEnd-badBlockAt)}
)

func TestABlockThatWasCutIsRepaired(t *testing.T) {
	for _, zeros := range []int{0, 10, 9000} {
		w := withLastCopyAway(t)
		w.wantErrno(cutBadBlock, 0)
		want := append([]byte(threeBlocks[:cutBadBlock.step.Off]), make([]byte, zeros)...)
		w.wantErrno(request{aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: uint64(len(want))}}, 0)
		w.learning(3)
		w.run(60)
		w.wantContent("o", want)
	}
}

// wantLayerRepaired checks that the primary has the second block of "o" in the layer of a snapshot.
func (w *trio) wantLayerRepaired(primary int, id wire.SnapID) {
	w.t.Helper()
	if !w.stores[primary].Holds(wire.LayerName(id, "o"), badBlockAt, []byte(threeBlocks[badBlockAt:badBlockEnd])) {
		w.t.Error("the snapshot has lost the block")
	}
}

func TestASnapshotIsRepairedFromTheHeadOfAnOSDThatWasAway(t *testing.T) {
	t.Run("although the first answers are lost", func(t *testing.T) {
		w := withLastCopyAway(t)
		w.wantErrno(overwriteKeeping, 0)
		w.lose = func(_ wire.OSDID, m wire.Message) bool { return m.WireType() == wire.TObjFetched }
		w.learning(3)
		w.run(60)
		w.lose = nil
		w.run(60)
		w.wantLayerRepaired(0, 7)
		w.wantLayerRepaired(2, 7)
		w.wantContent("o", []byte(threeBlocks[:badBlockAt]+string(overwriteKeeping.step.Data)+threeBlocks[badBlockEnd:]))
	})
	t.Run("after a restart", func(t *testing.T) {
		w := withLastCopyAway(t)
		w.wantErrno(overwriteKeeping, 0)
		for i := range w.osds {
			w.startFrom(i, w.stores[i].Image())
		}
		w.learning(3)
		w.run(100)
		w.wantLayerRepaired(0, 7)
	})
	t.Run("after its layer was merged into an older one", func(t *testing.T) {
		w := withLastCopyAway(t)
		w.wantErrno(overwriteKeeping, 0)
		w.wantErrno(request{aRank, nil, wire.ObjOp{Kind: wire.ObjTrim, Off: 7, Len: 5}}, 0)
		w.learning(3)
		w.run(100)
		w.wantLayerRepaired(0, 5)
	})
}

func TestAWriteWaitsForTheAnswerOfAMemberThatMayHaveTheBlock(t *testing.T) {
	w := newTrio(t)
	w.put("o", threeBlocks)
	for _, store := range w.stores[:2] {
		store.DamageAt(testPG, "o", badBlockAt, 1)
	}
	answers := 0
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		if f, ok := m.(*wire.ObjFetched); ok && !f.Bad {
			answers++
			return answers == 1
		}
		return false
	}
	w.wantErrno(overwriteKeeping, 0)
	w.wantLayerRepaired(0, 7)
}

func TestAWriteSearchesForABlockThatWentBadAfterTheLastSearch(t *testing.T) {
	w := withLastCopyAway(t)
	w.stores[0].DamageAt(testPG, "o", 0, 1)
	w.wantErrno(request{aMount, &wire.Keep{ID: 7}, writeStep(0, badBlockAt)}, 0)
	if !w.stores[0].Holds(wire.LayerName(7, "o"), 0, []byte(threeBlocks[:badBlockAt])) {
		t.Error("the snapshot lacks the block that a member had")
	}
}

func TestASearchStartsOverIfAnotherBlockGoesBad(t *testing.T) {
	w := newTrio(t)
	w.put("o", threeBlocks)
	m := testMap(2, 2, 0, 0, 1, 2) // osd.2 is up, but no member: it is asked last
	c := m.PGs[testPG]
	c.InSync = c.InSync[:2]
	m.PGs[testPG] = c
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
	w.run(3)
	damageMembers := func(at uint64) {
		for _, store := range w.stores[:2] {
			store.DamageAt(testPG, "o", at, 1)
		}
	}
	damageMembers(badBlockAt)
	w.lose = func(_ wire.OSDID, m wire.Message) bool {
		if f, ok := m.(*wire.ObjFetched); ok && !f.Bad {
			damageMembers(0)
			w.lose = nil
		}
		return false
	}
	w.wantErrno(request{aMount, nil, wire.ObjOp{Kind: wire.ObjRead, Len: badBlockEnd}}, 0)
	w.wantContent("o", []byte(threeBlocks))
}

func TestACloneLearnsWhatItCannotCopyWhileAnOSDIsDown(t *testing.T) {
	withLastCopyAway(t).wantErrno(request{aMount, nil, wire.ObjOp{Kind: wire.ObjUnreadable, Excl: true}}, 0)
}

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

// failFetches makes every OSD answer that it cannot read the pieces.
func failFetches(_ wire.OSDID, m wire.Message) (lose bool) {
	if f, ok := m.(*wire.ObjFetched); ok {
		f.Bad = true
		f.Object.Absent = true
	}
	return false
}

func TestALearnerKeepsABlockThatItsCopyLacks(t *testing.T) {
	w := withLastCopyAway(t)
	w.wantErrno(request{aMount, nil, writeStep(0, 1)}, 0)
	w.lose = failFetches
	w.learning(3)
	w.run(100)
	newest, _ := w.stores[0].Stat(testPG, "o")
	if w.hasGoodBlock(0) || !w.hasGoodBlock(2) || !w.stores[2].Sound(testPG, "o", newest.Version) {
		t.Error("the learner alone should have the whole object")
	}
}

// sealed appends a CRC32C. With one seed, all such records of one length have the same CRC32C.
func sealed(seed uint32, s string) string {
	sum := crc32.Update(seed, crc32.MakeTable(crc32.Castagnoli), []byte(s))
	return string(binary.LittleEndian.AppendUint32([]byte(s), sum))
}

func TestABlockThatEndsInItsOwnCRCIsRepairedAfterAWrite(t *testing.T) {
	page := sealed(0, threeBlocks[:4092])
	w := newTrio(t)
	w.put("o", page+page)
	w.away(2)
	w.wantErrno(request{aMount, nil, writeStep(0, 4096)}, 0)
	for _, store := range w.stores[:2] {
		store.DamageAt(testPG, "o", badBlockAt, 1)
	}
	w.learning(3)
	w.run(100)
	w.wantContent("o", append(make([]byte, 4096), page...))
}

func TestAKeyIsRepairedAfterAWriteOfAnother(t *testing.T) {
	set := func(key, value string) wire.ObjOp {
		return wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: key, Val: []byte(value)}}}
	}
	for _, keep := range []*wire.Keep{nil, {ID: 7}} {
		w := newTrio(t)
		w.wantErrno(request{aRank, nil, set("kept", "old")}, 0)
		w.wantErrno(request{aRank, nil, set("changed", "old")}, 0)
		w.away(2)
		w.wantErrno(request{aRank, nil, set("changed", "new")}, 0)
		for _, store := range w.stores[:2] {
			store.DamageOmap(testPG, "o", "kept")
			store.DamageOmap(testPG, "o", "changed")
		}
		holder, want := "o", "old"
		if keep != nil {
			w.wantErrno(request{aRank, keep, set("kept", "new")}, 0)
			holder, want = wire.LayerName(keep.ID, "o"), "\x01old"
		}
		w.learning(3)
		w.run(100)
		if got, err := w.stores[0].OmapGet(testPG, holder, []string{"kept"}); err != nil || string(got[0].Val) != want {
			t.Errorf("%s has %q, %v", holder, got, err)
		}
		if got, err := w.stores[0].OmapGet(testPG, "o", []string{"changed"}); err == nil {
			t.Errorf("the overwritten key has %q", got)
		}
	}
}

func TestAnOverwrittenBlockIsNotRepairedWithItsOldContent(t *testing.T) {
	for older, newer := range map[string]string{
		"older":             "newer",
		sealed(0, "older"):  sealed(0, "newer"),
		sealed(99, "older"): sealed(99, "newer"),
	} {
		w := newTrio(t)
		w.put("o", older+threeBlocks)
		w.away(2)
		w.wantErrno(request{aMount, nil, wire.ObjOp{Kind: wire.ObjWrite, Data: []byte(newer), DataLen: uint32(len(newer))}}, 0)
		w.stores[0].Damage(testPG, "o")
		w.stores[1].Damage(testPG, "o")
		w.learning(3)
		w.run(200)
		if got, errno := w.get("o"); errno != object.EIO {
			t.Errorf("%q reads as %.9q", newer, got)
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
	w.lose = failFetches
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

func TestANearlyFullFormerMemberWaitsForTheReadBack(t *testing.T) {
	w := withStray(t)
	_, used := w.stores[2].Space()
	w.stores[2].SetTotal(used)
	w.lose = func(_ wire.OSDID, m wire.Message) bool { return m.WireType() == wire.TScrubMap }
	w.run(800)
	if !w.hasGoodBlock(2) && !w.hasGoodBlock(0) {
		t.Error("the last good copy is deleted")
	}
}

func TestANewCopyCountsAsUnreadUntilItIsReadBack(t *testing.T) {
	w := newTrio(t)
	w.put("o", threeBlocks)
	w.away(2)
	w.startFrom(2, NewMemStore(w.stores[2].UUID()))
	for i := range 9*w.osds[0].env.LogKeep + 100 { // so that the learner is filled by copy
		w.put("filler", fmt.Sprint(i))
	}
	w.learning(3)
	w.run(60)
	w.stores[2].DamageAt(testPG, "o", badBlockAt, 1)
	for i := range w.osds {
		w.startFrom(i, w.stores[i].Image())
	}
	w.configure(4, []wire.OSDID{2, 0, 1})
	w.run(30)
	if unread, _ := w.osds[2].ReadNewCopies(); unread != 1 {
		t.Errorf("after a restart, the new primary counts %d unread PGs", unread)
	}
	w.run(60)
	if unread, damaged := w.osds[2].ReadNewCopies(); unread+damaged > 0 || !w.hasGoodBlock(2) {
		t.Errorf("%d PGs are unread and %d damaged; repaired: %v", unread, damaged, w.hasGoodBlock(2))
	}
	if w.osds[0].pgs[testPG].scrubs.Unread() {
		t.Error("another primary would read it again")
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

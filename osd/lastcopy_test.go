package osd

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/object"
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

func TestNoChangeOutdatesAGoodCopyOnADownOSD(t *testing.T) {
	snapshot := &wire.Keep{ID: 7}
	for name, r := range map[string]request{
		"truncation within the block": {aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockAt + 1}},
		"truncation behind it":        {aRank, nil, wire.ObjOp{Kind: wire.ObjTruncate, Off: badBlockEnd + 1}},
		"write before it":             {aMount, nil, writeStep(0, 1)},
		"append":                      {aMount, nil, writeStep(uint64(len(threeBlocks)), 1)},
		"hole before it":              {aMount, nil, wire.ObjOp{Kind: wire.ObjZero, Len: badBlockAt}},
		"overwrite after a snapshot":  {aMount, snapshot, writeStep(badBlockAt, badBlockEnd-badBlockAt)},
		"removal after a snapshot":    {aRank, snapshot, wire.ObjOp{Kind: wire.ObjRemove}},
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

func TestChangesResumeWhenTheDownOSDIsRemoved(t *testing.T) {
	w := withLastCopyAway(t)
	w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) { delete(m.OSDs, 2) })
	w.run(300)
	w.wantErrno(request{aMount, nil, writeStep(0, 1)}, 0)
}

func TestChangesFailUntilTheReturnedOSDHasAnswered(t *testing.T) {
	w := withLastCopyAway(t)
	w.lose = func(to wire.OSDID, _ wire.Message) bool { return to == 2 }
	w.learning(3)
	w.run(300)
	w.wantErrno(request{aMount, nil, writeStep(0, 1)}, object.EIO)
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

package osd

import (
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// withCutWrite returns a trio in which osd.2 is away with a write that no other OSD has. The write has
// moved the last good copy of the second block of "o" into the layer of snapshot 7.
func withCutWrite(t *testing.T, before ...request) *trio {
	w := newTrio(t)
	w.put("o", threeBlocks)
	for _, r := range before {
		w.wantErrno(r, 0)
	}
	w.configure(2, []wire.OSDID{2, 0, 1})
	w.frozen[2] = true
	w.tid++
	r := overwriteKeeping
	m := &wire.OSDOp{Epoch: 2, Oldest: w.tid, PG: testPG, Object: "o", Keep: r.keep, Ops: []wire.ObjOp{r.step}}
	w.prefetch(2, m)
	w.osds[2].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: r.from, Msg: m, Data: r.step.Data})
	w.run(3)
	w.wantLayerRepaired(2, 7)
	for _, store := range w.stores[:2] {
		store.DamageAt(testPG, "o", badBlockAt, 1)
	}
	w.away(3)
	w.run(60)
	return w
}

func (w *trio) returnAsLearner() {
	w.frozen[2] = false
	w.learning(4)
	w.run(200)
}

func TestTheLayerOfACutWriteRepairsTheOthers(t *testing.T) {
	for name, before := range map[string][]request{
		"new layer":       nil,
		"committed layer": {{aMount, overwriteKeeping.keep, wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("a"), DataLen: 1}}},
	} {
		t.Run(name+", and the write is sent again", func(t *testing.T) {
			w := withCutWrite(t, before...)
			w.wantErrno(overwriteKeeping, 0)
			w.returnAsLearner()
			w.wantLayerRepaired(0, 7)
			w.wantLayerRepaired(2, 7)
		})
		t.Run(name+", and its client has died", func(t *testing.T) {
			w := withCutWrite(t, before...)
			w.returnAsLearner()
			w.wantContent("o", []byte(threeBlocks))
		})
		t.Run(name+", and the log no longer reaches back", func(t *testing.T) {
			w := withCutWrite(t, before...)
			for range 9*w.osds[0].env.LogKeep + 100 {
				w.put("filler", "x")
			}
			w.returnAsLearner()
			w.wantContent("o", []byte(threeBlocks))
		})
	}
}

func TestALayerDoesNotRepairABlockThatWasWrittenSince(t *testing.T) {
	w := newTrio(t)
	w.put("o", threeBlocks)
	w.wantErrno(overwriteKeeping, 0)
	for _, store := range w.stores {
		store.DamageAt(testPG, "o", badBlockAt, 1)
	}
	w.wantErrno(request{aMount, nil, wire.ObjOp{Kind: wire.ObjRead, Off: badBlockAt, Len: 1}}, object.EIO)
}

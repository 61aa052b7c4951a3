package osd

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// The bytes of the one shard that is left must get their redundancy back at once. The coder may never
// convert the object again, because its shards still take less room than replicas would.
func TestAnAcceptedObjectIsNoLongerLost(t *testing.T) {
	for _, compression := range []clustermap.Compression{clustermap.CompressionOff, clustermap.CompressionOn} {
		t.Run(fmt.Sprint(compression), func(t *testing.T) {
			w, data := newCompressingTrio(t, 2), textBytes(mib)
			w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = compression })
			w.writeAndRest("o", 0, data)
			for _, s := range w.blockMap("o").Shards[1:] {
				w.stores[s.Holder.ID].DamageAt(shards.PG(1), shards.Name(wire.ShardRef{Object: "o", ID: s.ID}), 0, mib)
			}
			if _, errno := w.readRange("o", mib-1, 1); errno != object.EIO {
				t.Fatalf("the last byte has errno %d", errno)
			}
			for _, e := range w.osds[0].pgs[testPG].coder.LostRanges("o") {
				clear(data[e.Off:][:e.Len])
			}
			r := w.op("o", wire.ObjOp{Kind: wire.ObjAcceptLoss})
			if lost := w.coding().Lost; r.Msg.Errno != 0 || lost != 0 {
				t.Errorf("errno %d, and %d objects are lost", r.Msg.Errno, lost)
			}
			w.wantContent("o", data)
		})
	}
}

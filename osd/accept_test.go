package osd

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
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
			lostRanges, _ := w.osds[0].pgs[testPG].coder.DivideLost("o", nil)
			for _, e := range lostRanges {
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

// Nothing reads the object after the truncation, so only a mark can keep it on the list.
func TestATruncationIntoALostShardStaysListed(t *testing.T) {
	const keptBytes = 564
	for _, appended := range []string{"", "a later block"} {
		t.Run(appended, func(t *testing.T) {
			w, data := newCompressingTrio(t, 2), textBytes(mib)
			w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = clustermap.CompressionOff })
			w.writeAndRest("o", 0, data)
			for _, s := range w.blockMap("o").Shards[1:] {
				w.stores[s.Holder.ID].DamageAt(shards.PG(1), shards.Name(wire.ShardRef{Object: "o", ID: s.ID}), 0, mib)
			}
			if r := w.op("o", wire.ObjOp{Kind: wire.ObjTruncate, Off: mib/2 + keptBytes}); r.Msg.Errno != 0 {
				t.Fatalf("the truncation has errno %d", r.Msg.Errno)
			}
			clear(data[mib/2:])
			want := data[:mib/2+keptBytes]
			if appended != "" {
				w.write("o", mib, appended)
				want = slices.Concat(data, []byte(appended))
			}
			listed, err := wire.Extents(slices.Concat(w.op("o", wire.ObjOp{Kind: wire.ObjUnreadable}).Data...))
			if err != nil || !slices.Equal(listed, []wire.Extent{{Off: mib / 2, Len: keptBytes}}) {
				t.Errorf("the unreadable bytes are %v: %v", listed, err)
			}
			if r := w.op("o", wire.ObjOp{Kind: wire.ObjAcceptLoss}); r.Msg.Errno != 0 {
				t.Errorf("accepting has errno %d", r.Msg.Errno)
			}
			w.wantContent("o", want)
		})
	}
}

// A crash between the entries of one write can leave a layer that its object does not list.
func TestTheLossOfAnUnlistedLayerCanBeAccepted(t *testing.T) {
	w, layer := newTrio(t), wire.LayerName(7, "o")
	w.put("o", "hello")
	p := w.osds[0].pgs[testPG]
	p.logOwn(layers.Change{Name: layer, Muts: []wire.ObjOp{{Kind: wire.ObjTruncate, Off: 5}, lostdata.Between(0, 5).Step()}})
	w.put("other", "commits the layer")
	if p.damageOf(layer) == wire.Undamaged {
		t.Fatal("the layer has no damage")
	}
	if r := w.op("o", wire.ObjOp{Kind: wire.ObjAcceptLoss, Off: 7}); r.Msg.Errno != 0 || p.damageOf(layer) != wire.Undamaged {
		t.Errorf("errno %d, and the layer has damage %v", r.Msg.Errno, p.damageOf(layer))
	}
	w.all("o", "hello")
}

func TestAnAcceptedObjectIsNoLongerUnfound(t *testing.T) {
	for name, before := range map[string]func(*trio, *pg){
		"during another search": func(w *trio, p *pg) {
			for !p.repairs.Repairing("o") {
				w.run(1)
			}
			w.run(1)
		},
		"after its bad block was overwritten": func(w *trio, _ *pg) { w.write("o", 0, strings.Repeat("y", 4096)) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrio(t)
			w.put("o", strings.Repeat("x", 8192))
			for _, store := range w.stores {
				store.DamageAt(testPG, "o", 0, 1)
			}
			if _, errno := w.get("o"); errno != object.EIO {
				t.Fatalf("the read has errno %d", errno)
			}
			p := w.osds[0].pgs[testPG]
			before(w, p)
			if r := w.op("o", wire.ObjOp{Kind: wire.ObjAcceptLoss}); r.Msg.Errno != 0 {
				t.Fatalf("errno %d", r.Msg.Errno)
			}
			for tick := range 200 {
				if p.repairs.Unfound("o") {
					t.Fatalf("it is unfound after %d ticks", tick)
				}
				w.run(1)
			}
		})
	}
}

package osd

import (
	"bytes"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

// forEachCoding runs a test on the coded object "o". Spoil damages one block of one of its shards.
func forEachCoding(t *testing.T, test func(t *testing.T, w *trio, data []byte, spoil func(shard int, row uint64))) {
	for name, coding := range map[string]clustermap.Coding{
		"plain":      {K: 2, Compression: clustermap.CompressionOff},
		"compressed": {K: 2, Compression: clustermap.CompressionOn},
		"copies":     {K: 1, Compression: clustermap.CompressionOn},
	} {
		t.Run(name, func(t *testing.T) {
			w, data := newCompressingTrio(t, coding.K), textBytes(mib)
			w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = coding.Compression })
			w.writeAndRest("o", 0, data)
			test(t, w, data, func(shard int, row uint64) {
				s := w.blockMap("o").Shards[shard]
				w.stores[s.Holder.ID].DamageAt(shards.PG(1), shards.Name(wire.ShardRef{Object: "o", ID: s.ID}), row*object.BlockBytes, 1)
			})
		})
	}
}

func TestShardsWithBadBlocksInDifferentRowsRepairEachOther(t *testing.T) {
	for _, finder := range []string{"read", "scrub"} {
		t.Run(finder, func(t *testing.T) {
			forEachCoding(t, func(t *testing.T, w *trio, data []byte, spoil func(int, uint64)) {
				before, coder := w.blockMap("o"), w.osds[0].pgs[testPG].coder
				for shard := range before.Shards {
					spoil(shard, uint64(3+shard))
				}
				if finder == "read" {
					w.wantContent("o", data)
				} else {
					coder.Scrub(true, "")
				}
				w.run(60)
				if s := w.coding(); s.Lost+s.Degraded+coder.Scrubbed().Lost > 0 {
					t.Errorf("%+v, and the scrub says %+v", s, coder.Scrubbed())
				}
				for i, s := range before.Shards {
					if w.blockMap("o").Names(s.ID) {
						t.Errorf("shard %d was not rebuilt", i)
					}
				}
				w.wantContent("o", data)
			})
		})
	}
}

func TestALostRowIsKnownToANewPrimaryAfterARestart(t *testing.T) {
	forEachCoding(t, func(t *testing.T, w *trio, _ []byte, spoil func(int, uint64)) {
		for shard := range w.blockMap("o").Shards {
			spoil(shard, 0)
		}
		if _, errno := w.readRange("o", 0, mib); errno != object.EIO {
			t.Fatalf("errno %d", errno)
		}
		w.run(30)
		next := w.osds[0].env.Map.Clone()
		next.Epoch++
		cfg := next.PGs[testPG]
		cfg.Interval++
		cfg.Primary = 1
		next.PGs[testPG] = cfg
		for i := range w.osds {
			w.startFrom(i, w.stores[i].Image())
			w.osds[i].Step(&Event{Kind: EvMap, Now: w.now, Map: next})
		}
		w.run(100)
		if s := w.osds[1].Query(w.now)[0].Coding; s.Lost != 1 {
			t.Errorf("the new primary reports %+v", s)
		}
	})
}

func TestOnlyARowWithTooFewBlocksIsLost(t *testing.T) {
	forEachCoding(t, func(t *testing.T, w *trio, data []byte, spoil func(int, uint64)) {
		m := w.blockMap("o")
		spoil(0, 0) // can be decoded
		spoil(0, 8)
		for parity := m.K; parity < len(m.Shards); parity++ {
			spoil(parity, 8)
		}
		if _, errno := w.readRange("o", 0, mib); errno != object.EIO || w.coding().Lost != 1 {
			t.Fatalf("errno %d, and %+v", errno, w.coding())
		}
		limit := uint64(object.BlockBytes)
		if m.Compressed() {
			limit = 2 * uint64(m.Frames.FrameBytes)
		}
		lost, err := wire.Extents(slices.Concat(w.op("o", wire.ObjOp{Kind: wire.ObjUnreadable}).Data...))
		if err != nil || len(lost) != 1 || lost[0].Len > limit {
			t.Fatalf("the unreadable bytes are %v: %v", lost, err)
		}
		off, end := lost[0].Off, lost[0].Off+lost[0].Len
		for _, at := range []uint64{off, end - 1} {
			if _, errno := w.readRange("o", at, 1); errno != object.EIO {
				t.Errorf("byte %d is listed, but has errno %d", at, errno)
			}
		}
		if got, errno := w.readRange("o", 0, off); errno != 0 || !bytes.Equal(got, data[:off]) {
			t.Errorf("the bytes before %d are wrong, errno %d", off, errno)
		}
		if r := w.op("o", wire.ObjOp{Kind: wire.ObjAcceptLoss}); r.Msg.Errno != 0 || w.coding().Lost != 0 {
			t.Errorf("accepting has errno %d, and leaves %+v", r.Msg.Errno, w.coding())
		}
		clear(data[off:end])
		w.wantContent("o", data)
	})
}

package osd

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/wire"
)

const mib = 1 << 20

func textBytes(n int) (b []byte) {
	for i := 0; len(b) < n; i++ {
		b = fmt.Appendf(b, "line %d of %d\n", i, i*i%9973)
	}
	return b[:n]
}

func randomBytes(n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{}).Read(b) // it never fails
	return b
}

// newCompressingTrio has the profile 2+1 or 1+2. Data rests for a second.
func newCompressingTrio(t *testing.T, k int) *trio {
	t.Helper()
	w := newTrioWith(t, Config{CodeAfterNs: 1e9, Buffer: func(n int) []byte { return bytes.Repeat([]byte("x"), n) }})
	w.code(2, "")
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) {
		c.K, c.M, c.Compression = k, 3-k, clustermap.CompressionOn
	})
	return w
}

func (w *trio) changeMap(change func(*clustermap.OSDMap, *clustermap.Coding)) {
	m := w.osds[0].env.Map.Clone()
	pool := m.Pools[1]
	change(m, &pool.Coding)
	m.Epoch, m.Pools[1] = m.Epoch+1, pool
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
	w.run(40)
}

func (w *trio) writeAndRest(name string, off uint64, data []byte) {
	w.t.Helper()
	if r := w.op(name, wire.ObjOp{Kind: wire.ObjWrite, Off: off, Data: data}); r.Msg.Errno != 0 {
		w.t.Fatalf("write %s: errno %d", name, r.Msg.Errno)
	}
	w.run(40)
}

func (w *trio) readRange(name string, off, n uint64) ([]byte, uint32) {
	w.t.Helper()
	tid := w.send(testPG, 1, name, wire.ObjOp{Kind: wire.ObjRead, Off: off, Len: n})
	for range 10 {
		w.run(1)
		for _, f := range w.sentFor {
			w.osds[0].Step(fetched(f, w.now))
		}
		w.sentFor = nil
	}
	if w.replies[tid].Msg == nil {
		w.t.Fatalf("read %s: no answer", name)
	}
	return bytes.Join(w.replies[tid].Data, nil), w.replies[tid].Msg.Errno
}

func (w *trio) wantContent(name string, want []byte) {
	w.t.Helper()
	if got, errno := w.readRange(name, 0, 4*mib); errno != 0 || !bytes.Equal(got, want) {
		w.t.Errorf("%s has %d other bytes, errno %d", name, len(got), errno)
	}
}

func (w *trio) wantAttempts(compressed, incompressible uint64) {
	w.t.Helper()
	s, waiting := w.osds[0].Stats(), w.coding().WaitingBytes
	if s.Compressed != compressed || s.Incompressible != incompressible || waiting > 0 {
		w.t.Errorf("%d objects were compressed and %d not, want %d and %d; %d bytes wait",
			s.Compressed, s.Incompressible, compressed, incompressible, waiting)
	}
}

func (w *trio) coding() *wire.CodingStat { return w.osds[0].Query(w.now)[0].Coding }

func (w *trio) blockMap(name string) *blockmap.Map {
	w.t.Helper()
	m, err := w.osds[0].pgs[testPG].objects.BlockMap(name)
	if err != nil || m == nil {
		w.t.Fatalf("%s has no block map: %v", name, err)
	}
	return m
}

// rewriteShard changes a byte so that the store's own checksums still hold.
func (w *trio) rewriteShard(name string, s blockmap.Shard, off uint64) {
	change := ObjTxn{Name: shards.Name(wire.ShardRef{Object: name, ID: s.ID}), Version: s.ID,
		Muts: []wire.ObjOp{{Kind: wire.ObjWrite, Off: off, Data: []byte("wrong"), DataLen: 5}}}
	w.stores[s.Holder.ID].Submit(&Txn{PG: shards.PG(1), Objs: []ObjTxn{change}}, func(error) {})
}

func TestAnObjectThatDoesNotShrinkIsTriedOnceForEachChange(t *testing.T) {
	w, data := newCompressingTrio(t, 1), randomBytes(mib)
	w.writeAndRest("o", 0, data)
	w.changeMap(func(m *clustermap.OSDMap, c *clustermap.Coding) { c.Domain-- }) // the primary counts and walks anew
	w.wantAttempts(0, 1)
	if r := w.op("o", wire.ObjOp{Kind: wire.ObjGetXattrs}); len(r.Msg.Ops[0].Pairs) > 0 || w.coding().Objects > 0 {
		t.Errorf("it has the xattrs %v, and the PG %+v", r.Msg.Ops[0].Pairs, w.coding())
	}
	w.writeAndRest("o", 0, textBytes(mib/2))
	w.wantAttempts(1, 1)
	w.wantContent("o", slices.Concat(textBytes(mib/2), data[mib/2:]))
}

func TestCopiesThatStopShrinkingBecomeReplicasAgain(t *testing.T) {
	w, data := newCompressingTrio(t, 1), textBytes(mib)
	w.writeAndRest("o", 0, data)
	if s := w.coding(); s.CompressedBytes != mib || s.CompressionSaving != 3*mib-s.ShardBytes || s.ShardBytes > mib {
		t.Errorf("%+v", s)
	}
	copy(data[100:], randomBytes(mib-50_000))
	w.writeAndRest("o", 100, data[100:mib-49_900])
	w.wantAttempts(1, 1)
	w.wantContent("o", data)
	if s := w.coding(); s.Objects+s.CompressedBytes+s.CompressionSaving > 0 || w.stores[2].Count(shards.PG(1)) > 0 {
		t.Errorf("shards are left: %+v", s)
	}
}

func TestStreamsAreCompressedLaterAndOnlyIfTheirSamplesShrink(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.op("random", wire.ObjOp{Kind: wire.ObjWrite, Data: randomBytes(mib)})
	w.op("text", wire.ObjOp{Kind: wire.ObjWrite, Data: textBytes(mib)})
	if s := w.coding(); s.Bytes != 2*mib || s.CompressedBytes != 0 || s.WaitingBytes != mib {
		t.Errorf("after the writes: %+v", s)
	}
	w.run(40)
	w.wantAttempts(1, 0)
	w.wantContent("text", textBytes(mib))
}

func TestShardsThatDoNotShrinkStayWhereTheyAre(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = clustermap.CompressionOff })
	w.writeAndRest("o", 0, randomBytes(mib))
	before := w.blockMap("o")
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = clustermap.CompressionOn })
	w.wantAttempts(0, 1)
	if !slices.Equal(w.blockMap("o").Shards, before.Shards) {
		t.Error("it was encoded again")
	}
}

// The monitors may be away, or slower than the work.
func TestExpandingWaitsForAReplicaThatTheMapDoesNotCallNearlyFull(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.writeAndRest("old", 0, textBytes(mib))
	w.fillTo(1, 88)
	w.writeAndRest("new", 0, textBytes(mib/2))
	w.changeMap(func(_ *clustermap.OSDMap, c *clustermap.Coding) { c.Compression = clustermap.CompressionOff })
	if s := w.coding(); s.CompressedBytes != 3*mib/2 || s.Waits != "an OSD is nearly full" {
		t.Errorf("while a replica is nearly full: %+v", s)
	}
}

func TestExpandingWaitsForRoomAndEncodingDoesNot(t *testing.T) {
	w := newCompressingTrio(t, 2)
	w.writeAndRest("old", 0, textBytes(mib))
	w.changeMap(func(m *clustermap.OSDMap, c *clustermap.Coding) {
		m.NearFull, c.Compression = true, clustermap.CompressionOff
	})
	w.writeAndRest("new", 0, textBytes(mib/2))
	if s := w.coding(); s.Objects != 2 || s.CompressedBytes != mib || s.Waits != "an OSD is nearly full" {
		t.Errorf("while it is nearly full: %+v", s)
	}
	w.changeMap(func(m *clustermap.OSDMap, _ *clustermap.Coding) { m.NearFull = false })
	if s := w.coding(); s.Bytes != 3*mib/2 || s.CompressedBytes+s.WaitingBytes > 0 {
		t.Errorf("afterwards: %+v", s)
	}
	w.wantContent("old", textBytes(mib))
}

func TestACorruptFrameIsDecodedFromOtherShardsAndRebuilt(t *testing.T) {
	for k := 1; k <= 2; k++ {
		w, data := newCompressingTrio(t, k), textBytes(mib)
		w.writeAndRest("o", 0, data)
		first := w.blockMap("o").Shards[0]
		w.rewriteShard("o", first, 100)
		if got, errno := w.readRange("o", 0, 4096); errno != 0 || !bytes.Equal(got, data[:4096]) {
			t.Errorf("K=%d: wrong bytes, errno %d", k, errno)
		}
		w.run(20)
		if w.blockMap("o").Names(first.ID) || w.osds[0].Stats().CorruptFrames != 1 {
			t.Errorf("K=%d: the shard stays, after %d corrupt frames", k, w.osds[0].Stats().CorruptFrames)
		}
	}
}

func TestOnlyTheFramesOfLostShardsAreLost(t *testing.T) {
	w, data := newCompressingTrio(t, 2), textBytes(mib)
	w.writeAndRest("o", 0, data)
	for _, s := range w.blockMap("o").Shards[1:] {
		w.stores[s.Holder.ID].DamageAt(shards.PG(1), shards.Name(wire.ShardRef{Object: "o", ID: s.ID}), 0, mib)
	}
	if _, errno := w.readRange("o", mib-1, 1); errno != object.EIO {
		t.Fatalf("the last byte has errno %d", errno)
	}
	lost, _ := w.osds[0].pgs[testPG].coder.DivideLost("o", nil)
	if len(lost) == 0 || lost[0].Off < mib/4 {
		t.Fatalf("lost: %v", lost)
	}
	if got, errno := w.readRange("o", 0, lost[0].Off); errno != 0 || !bytes.Equal(got, data[:lost[0].Off]) {
		t.Errorf("the bytes before %d are wrong, errno %d", lost[0].Off, errno)
	}
	if _, errno := w.readRange("o", lost[0].Off, 1); errno != object.EIO {
		t.Errorf("the first lost byte has errno %d", errno)
	}
}

func TestEveryCopyServesDirectReads(t *testing.T) {
	w, data := newCompressingTrio(t, 1), textBytes(3*mib)
	w.writeAndRest("o", 0, data)
	holders := map[wire.OSDID]bool{}
	for off := uint64(100); off < 3*mib; off += mib {
		ranges, packed := w.osds[0].pgs[testPG].coder.Locate("o", off, 70_000)
		r, table := ranges[0], frames.Table(packed.Table)
		stored, plain := make([]byte, r.Len), make([]byte, table.PlainBytes)
		_, err := w.stores[r.Holder.ID].Read(shards.PG(1), shards.Name(wire.ShardRef{Object: "o", ID: r.ID}), r.Off, stored)
		if err := errors.Join(err, table.Expand(plain, stored)); err != nil || !bytes.Equal(plain[packed.Off:][:packed.Len], data[off:][:70_000]) {
			t.Errorf("osd.%d has other bytes at %d: %v", r.Holder.ID, off, err)
		}
		holders[r.Holder.ID] = true
	}
	if len(holders) != 3 {
		t.Errorf("the reads go to %v", holders)
	}
}

package osd

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/osd/internal/shards"
	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// code begins an interval with the profile 2+1, in which osd.2 is a holder and no member.
func (w *trio) code(interval uint64, class string) {
	w.t.Helper()
	m := testMap(wire.Epoch(interval), interval, 0, 0, 1, 2)
	m.PGs = testMap(m.Epoch, interval, 0, 0, 1).PGs
	for id := range wire.OSDID(3) {
		o := m.OSDs[id]
		o.In, o.Reweight = true, crush.One
		m.OSDs[id] = o
		var err error
		m.Crush, err = m.Crush.WithDevice(crush.Device{ID: int32(id), Weight: crush.One, Class: class},
			crush.Location{Root: "root", Host: fmt.Sprint("host", id)})
		if err != nil {
			w.t.Fatal(err)
		}
	}
	m.Crush = m.Crush.WithRule(crush.Replicated("rule", "root", "", crush.Host))
	m.Pools[1] = clustermap.Pool{ID: 1, Size: 3, MinSize: 1, PGNum: 1, Rule: "rule", Coding: clustermap.Coding{K: 2, M: 1, Domain: crush.Host, Class: class}}
	for _, o := range w.osds {
		o.Step(&Event{Kind: EvMap, Now: w.now, Map: m})
	}
	w.run(2)
}

func newCodedTrio(t *testing.T) *trio {
	t.Helper()
	w := newTrio(t)
	w.code(2, "")
	return w
}

func (w *trio) sendWhole() wire.Tid { return w.sendWholeAs("o") }

func (w *trio) sendWholeAs(name string) wire.Tid {
	return w.send(testPG, 1, name, wire.ObjOp{Kind: wire.ObjWrite, Data: bytes.Repeat([]byte("w"), 1<<20)})
}

// wantDirect checks the primary's counters, and the shards on osd.1.
func (w *trio) wantDirect(writes, fallbacks uint64, stored int) {
	w.t.Helper()
	w.osds[0].Walk()
	if s, n := w.osds[0].Stats(), w.stores[1].Count(shards.PG(1)); s.DirectWrites != writes || s.DirectFallbacks != fallbacks || n != stored {
		w.t.Errorf("%d direct writes, %d fallbacks and %d shards, want %d, %d and %d", s.DirectWrites, s.DirectFallbacks, n, writes, fallbacks, stored)
	}
}

func TestResendsAndLaterWritesWaitBehindADirectWrite(t *testing.T) {
	w := newCodedTrio(t)
	w.stuck[2] = true
	w.sendWhole()
	w.tid--
	w.sendWhole()
	w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("later")})
	w.run(5)
	if len(w.replies) > 0 {
		t.Fatal("an answer comes before the last shard is durable")
	}
	w.stuck[2] = false
	if got, errno := w.get("o"); errno != 0 || got[:7] != "laterww" {
		t.Errorf("the object has %q, errno %d", got, errno)
	}
	if st, _ := w.stores[1].Stat(testPG, "o"); st.Size != 1<<20 || st.Allocated != 4096 {
		t.Errorf("a replica has %+v", st)
	}
	w.wantDirect(1, 0, 1)
}

func TestADirectWriteFallsBackToReplicas(t *testing.T) {
	for name, hinder := range map[string]func(*trio){
		"silent": func(w *trio) { w.frozen[2] = true },
		"full":   func(w *trio) { w.stores[2].SetTotal(500 << 10) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newCodedTrio(t)
			hinder(w)
			w.sendWhole()
			if got, errno := w.get("o"); errno != 0 || got[:2] != "ww" {
				t.Errorf("the object has %q, errno %d", got, errno)
			}
			next := w.sendWhole()
			w.run(1)
			if w.replies[next].Msg == nil {
				t.Error("the next write waits for the same holder")
			}
			w.run(20)
			w.wantDirect(0, 2, 0)

			w.frozen[2] = false
			w.stores[2].SetTotal(1 << 30)
			w.sendWhole()
			w.run(1)
			w.wantDirect(1, 2, 1)
		})
	}
}

func TestADirectWriteWaitsTenSecondsForABusyHolder(t *testing.T) {
	w := newCodedTrio(t)
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		put, ok := m.(*wire.ShardPut)
		return ok && to == 2 && put.Shard.Object == "o"
	}
	w.oldest = w.sendWhole()
	for second := range 10 {
		w.sendWholeAs(fmt.Sprint(second))
		w.run(10)
		if w.replies[w.oldest].Msg != nil {
			t.Fatalf("the write gave up in second %d", second)
		}
	}
	w.run(10)
	w.wantDirect(10, 1, 10)
}

func TestDirectWritesBeyondTheMemoryLimitAreReplicated(t *testing.T) {
	const fitting = 171 // of 1.5 MiB each, until 256 MiB are reached
	w := newCodedTrio(t)
	w.osds[0].clientGate = throttle.NewGate[wire.Instance](throttle.Limits{Min: 1 << 30, Initial: 1 << 30, Max: 1 << 30})
	w.oldest = 1
	for i := range fitting + 2 {
		w.sendWholeAs(fmt.Sprint(i))
	}
	w.run(2)
	w.wantDirect(fitting, 2, fitting)
	w.sendWhole()
	w.run(2)
	w.wantDirect(fitting+1, 2, fitting+1)
}

func TestNewDataStaysOnTheReplicasIfShardsHaveAClass(t *testing.T) {
	w := newTrioWith(t, Config{CodeAfterNs: 2e9})
	w.code(2, "hdd")
	w.sendWhole()
	w.run(10)
	w.wantDirect(0, 0, 0)
	w.run(40)
	w.wantDirect(0, 0, 1)
}

func TestParityIsRecycledOnlyIfNoMessageCanReferToIt(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(*trio)
		recycled  bool
	}{
		"answered":   {func(*trio) {}, true},
		"sent twice": {func(w *trio) { w.run(15) }, false},
		"unanswered": {func(w *trio) { w.osds[0].Step(&Event{Kind: EvConnClosed, Conn: 1}) }, false},
	} {
		t.Run(name, func(t *testing.T) {
			w := newCodedTrio(t)
			w.stuck[2] = true
			w.sendWhole()
			w.run(1)
			before := w.freed[0]
			c.meanwhile(w)
			w.stuck[2] = false
			w.run(2)
			if (w.freed[0] > before) != c.recycled {
				t.Errorf("%d bytes were recycled", w.freed[0]-before)
			}
		})
	}
}

// A client may read any range of its object's shards, so they must not keep a buffer's old contents.
func TestHolesAndPaddingOfShardsAreZeros(t *testing.T) {
	w := newTrioWith(t, Config{CodeAfterNs: 1e9, Buffer: func(n int) []byte { return bytes.Repeat([]byte("x"), n) }})
	w.code(2, "")
	names := map[wire.OSDID]string{}
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		if put, ok := m.(*wire.ShardPut); ok {
			names[to] = shards.Name(put.Shard)
		}
		return false
	}
	w.op("o", wire.ObjOp{Kind: wire.ObjWrite, Off: 8192, Data: make([]byte, 1<<20+1)})
	w.run(40)
	for id := range wire.OSDID(3) {
		shard := make([]byte, 1<<20)
		n, err := w.stores[id].Read(shards.PG(1), names[id], 0, shard)
		if zeros := bytes.Count(shard[:n], []byte{0}); err != nil || n == 0 || zeros != n {
			t.Errorf("the shard on osd.%d has %d zeros in %d bytes: %v", id, zeros, n, err)
		}
	}
}

func TestADirectWriteThatIsDroppedLeavesNothing(t *testing.T) {
	for name, drop := range map[string]func(*trio){
		"connection": func(w *trio) { w.osds[0].Step(&Event{Kind: EvConnClosed, Conn: 1}) },
		"interval":   func(w *trio) { w.code(3, "") },
	} {
		t.Run(name, func(t *testing.T) {
			w := newCodedTrio(t)
			w.stuck[2] = true
			w.sendWhole()
			w.run(1)
			w.wantDirect(0, 0, 1)
			drop(w)
			w.stuck[2] = false
			w.run(10)
			w.wantDirect(0, 0, 0)
		})
	}
}

func TestDirectReadsOfOneRangeShareABufferThatNobodyRecycles(t *testing.T) {
	w := newCodedTrio(t)
	w.sendWhole()
	w.run(2)
	ask := func(to wire.OSDID, tid wire.Tid, m wire.OSDOp) {
		m.Epoch, m.Oldest, m.PG, m.Object = 2, tid, testPG, "o"
		w.osds[to].Step(&Event{Kind: EvOp, Now: w.now, Conn: 2, Tid: tid, From: wire.Instance{Kind: wire.KindClient, Nonce: 2}, Msg: &m})
	}
	ask(0, 10, wire.OSDOp{Flags: wire.OSDLocate, Ops: []wire.ObjOp{{Kind: wire.ObjRead, Off: 100, Len: 4 << 20}}})
	w.run(2)
	ranges := w.replies[10].Msg.Shards
	if len(ranges) != 2 || ranges[0].Off != 100 || ranges[1].Len != 512<<10 {
		t.Fatalf("ranges %+v", ranges)
	}
	ask(ranges[1].Holder.ID, 11, wire.OSDOp{Shard: &ranges[1]})
	ask(ranges[1].Holder.ID, 12, wire.OSDOp{Shard: &ranges[1]})
	w.run(1)
	if a, b := w.replies[11], w.replies[12]; &a.Data[0][0] != &b.Data[0][0] || a.Own || a.Summed || b.Own || b.Summed {
		t.Error("the range was read twice, or a reply owns it")
	}
}

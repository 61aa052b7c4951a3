package osd

import (
	"bytes"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// fetches takes what the primary has sent for.
func (w *trio) fetches() []Fetch {
	w.t.Helper()
	fs := append([]Fetch{}, w.osds[0].Flush().Fetches...)
	for _, r := range w.osds[0].Flush().Replies {
		w.replies[r.Tid] = r
	}
	w.osds[0].Done()
	return fs
}

// startRead begins a read whose bytes come later.
func (w *trio) startRead(name string, lens ...uint64) (wire.Tid, Fetch) {
	w.t.Helper()
	w.tid++
	var ops []wire.ObjOp
	for _, n := range lens {
		ops = append(ops, wire.ObjOp{Kind: wire.ObjRead, Len: n})
	}
	w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: wire.Instance{Kind: wire.KindClient, Nonce: 1},
		Msg: &wire.OSDOp{Epoch: 1, Oldest: w.tid, PG: testPG, Object: name, Ops: ops}})
	fs := w.fetches()
	if len(fs) != 1 || len(fs[0].Read) != len(lens) {
		w.t.Fatalf("%v sent for", fs)
	}
	return w.tid, fs[0]
}

// fetched reads f and returns the event that reports it.
func fetched(f Fetch, now int64) *Event {
	ev := &Event{Kind: EvFetched, Now: now, Seq: f.ID}
	for _, l := range f.Read {
		b, crc, err := l.Fetch(func(n int) []byte { return make([]byte, n) })
		if err != nil {
			ev.Bad = true
			continue
		}
		ev.Got, ev.CRC = append(ev.Got, b), crc
	}
	return ev
}

func (w *trio) finish(f Fetch) {
	w.osds[0].Step(fetched(f, w.now))
	w.run(1)
}

func slowTrio(t *testing.T) *trio {
	w := newTrio(t)
	w.put("o", "hello")
	w.op("o", wire.ObjOp{Kind: wire.ObjRead, Len: 1}) // has its leases now
	w.stores[0].SetSlow(func() bool { return true }, false)
	return w
}

// A read that waits for the disk is answered with what was there when it was allowed, whatever
// commits before its bytes have come; others are served meanwhile.
func TestAFetchedReadTookPlaceWhenItBegan(t *testing.T) {
	w := slowTrio(t)
	tid, f := w.startRead("o", 100)
	if n := w.osds[0].InFlight(); n != 1 {
		t.Errorf("%d under way", n)
	}
	if ops := w.osds[0].Ops(w.now, 10); len(ops) != 1 || ops[0].Stage != "disk" || ops[0].Tid != uint64(tid) {
		t.Errorf("ops: %+v", ops)
	}
	if errno := w.write("o", 0, "J"); errno != 0 {
		t.Fatal(errno)
	}
	two, g := w.startRead("o", 2, 3)
	w.finish(f)
	if r, ok := w.replies[tid]; !ok || r.Msg.Errno != 0 || string(r.Data[0]) != "hello" || !r.Summed || r.Msg.Ops[0].DataLen != 5 {
		t.Errorf("answer %+v", r)
	}
	w.finish(g)
	if r := w.replies[two]; len(r.Data) != 2 || string(r.Data[0]) != "Je" || string(r.Data[1]) != "Jel" || r.Summed || !r.Own {
		t.Errorf("answer of two reads %+v", r)
	}
	if n := w.osds[0].InFlight(); n != 0 {
		t.Errorf("%d under way at the end", n)
	}
}

// Bytes that turn out to be bad are not answered: they are healed, and the read with them.
func TestAFetchThatFailsIsHealed(t *testing.T) {
	w := slowTrio(t)
	tid, f := w.startRead("o", 100)
	w.stores[0].Damage(testPG, "o")
	w.finish(f)
	w.run(20)
	if len(w.sentFor) != 1 {
		t.Fatalf("%d more reads of the object, want one after the repair", len(w.sentFor))
	}
	w.finish(w.sentFor[0])
	if r, ok := w.replies[tid]; !ok || r.Msg.Errno != 0 || string(r.Data[0]) != "hello" {
		t.Errorf("answer %+v", r)
	}
	if s := w.osds[0].Stats(); s.Healed != 1 || s.Fetched != 2 {
		t.Errorf("%+v", s)
	}
}

// Nobody answers a client that has gone; its bytes go back.
func TestAFetchForAClientThatHasGone(t *testing.T) {
	w := slowTrio(t)
	tid, f := w.startRead("o", 100)
	w.osds[0].Step(&Event{Kind: EvConnClosed, Now: w.now, Conn: 1})
	b, crc, _ := f.Read[0].Fetch(nil)
	w.osds[0].Step(&Event{Kind: EvFetched, Now: w.now, Seq: f.ID, Got: [][]byte{b}, CRC: crc})
	if e := w.osds[0].Flush(); len(e.Free) != 1 || len(e.Replies) != 0 {
		t.Errorf("%d freed, %d replies", len(e.Free), len(e.Replies))
	}
	if _, ok := w.replies[tid]; ok {
		t.Error("answered")
	}
}

// A large read finds its blocks outside the core. It must not answer with bytes of another version,
// least of all uncommitted ones, and a stream of writes must not starve it.
func TestALargeReadThatIsOvertakenBeginsAnew(t *testing.T) {
	const size = 100 << 10
	w := slowTrio(t)
	w.put("o", strings.Repeat("a", size))
	w.tid += 100 // the writes must not tell the OSD that the read has its answer
	tid, late := w.startRead("o", size)
	w.tid -= 100
	w.stuck[1] = true
	w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("b")})
	w.finish(late)
	if r, ok := w.replies[tid]; ok {
		t.Fatalf("answered with %.3q while a write is uncommitted", r.Data)
	}
	w.stuck[1] = false
	w.run(1)
	w.write("o", 0, "c")
	w.finish(w.sentFor[0])
	if r := w.replies[tid]; len(r.Data) != 1 || len(r.Data[0]) != size || r.Data[0][0] != 'b' || w.osds[0].Stats().Damaged > 0 {
		t.Errorf("answered with %.3q; %+v", r.Data, w.osds[0].Stats())
	}

	tid, late = w.startRead("o", size)
	w.lead(2, 0) // reconciliation may undo a write that came between, and restore the version
	if w.finish(late); w.replies[tid].Msg != nil {
		t.Error("answered with bytes that were found in a later interval")
	}
}

// A vector that fails drops the reads that it has begun. Its reply must not announce their bytes.
func TestAFailedVectorAnnouncesNoDroppedBytes(t *testing.T) {
	w := slowTrio(t)
	r := w.op("o", wire.ObjOp{Kind: wire.ObjRead, Len: 5}, wire.ObjOp{Kind: wire.ObjGetXattr, Key: "absent"})
	if err := wire.CutResultData(r.Msg.Ops, bytes.Join(r.Data, nil)); err != nil || r.Msg.Errno != object.ENODATA {
		t.Errorf("errno %d, %v", r.Msg.Errno, err)
	}
}

package osd

import (
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// §4.6: a member that lives but does not acknowledge is proposed for removal repl_grace after it
// began to owe, however often it was sent everything again; one that owes nothing never is.
func TestAMemberThatNeverAcknowledgesIsDropped(t *testing.T) {
	w := newTrio(t)
	w.put("o", "hello")
	silent := func() bool {
		return slices.ContainsFunc(w.asked, func(p Proposal) bool { return strings.HasPrefix(p.Reason, "osd.2 has not acknowledged") })
	}
	w.run(100) // 10 s at rest
	if silent() {
		t.Fatal("dropped while it owed nothing")
	}
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		r, ok := m.(*wire.Repl)
		return ok && to == 2 && len(r.Entries) > 0
	}
	w.tid++
	w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: w.tid, From: wire.Instance{Kind: wire.KindClient, Nonce: 1},
		Msg: &wire.OSDOp{Epoch: 1, Oldest: w.tid, PG: testPG, Object: "o", Ops: []wire.ObjOp{{Kind: wire.ObjAppend, DataLen: 1, Data: []byte("!")}}}, Data: []byte("!")})
	grace := int(w.osds[0].cfg.GraceNs / 1e8)
	w.run(grace - 5)
	if silent() {
		t.Fatal("dropped before repl_grace was over")
	}
	w.run(15)
	if !silent() {
		t.Fatalf("not proposed for removal: %+v", w.asked)
	}
}

// The monitors let a primary drop a full member at once. On a full cluster, a primary that is cut off
// must not use that to become the only member.
func TestAFullStoreExplainsOnlyAMemberThatStillAnswers(t *testing.T) {
	for _, cutOff := range []bool{false, true} {
		w := newTrio(t)
		w.put("o", "hello")
		answers := true
		w.lose = func(to wire.OSDID, m wire.Message) bool {
			if ack, ok := m.(*wire.ReplAck); ok {
				ack.Full = space.Full
			}
			r, ok := m.(*wire.Repl)
			return ok && to == 2 && (len(r.Entries) > 0 || !answers)
		}
		w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("!")})
		w.run(10)
		answers = !cutOff
		w.run(int(w.osds[0].cfg.GraceNs / 1e8))
		i := slices.IndexFunc(w.asked, func(p Proposal) bool { return strings.HasPrefix(p.Reason, "osd.2 has not acknowledged") })
		if i < 0 || w.asked[i].Silent != cutOff {
			t.Errorf("cut off: %v; the proposals are %+v", cutOff, w.asked)
		}
	}
}

// A peer that is not heard of, though its connection stands, is reported when it has been silent
// for four heartbeats; one that answers, or is heard of again, is not.
func TestASilentPeerIsReported(t *testing.T) {
	w := newTrio(t)
	w.put("o", "hello")
	w.run(100) // 10 s at rest
	if len(w.failed) > 0 {
		t.Fatalf("reported at rest: %v", w.failed)
	}
	w.frozen[2] = true
	w.run(29) // it was last heard up to a heartbeat ago
	if len(w.failed) > 0 {
		t.Fatalf("before four heartbeats: reported %v", w.failed)
	}
	w.run(12)
	if len(w.failed) == 0 || slices.ContainsFunc(w.failed, func(id wire.OSDID) bool { return id != 2 }) {
		t.Fatalf("after four heartbeats: reported %v, want osd.2", w.failed)
	}
	w.frozen[2] = false
	w.run(20)
	w.failed = nil
	w.run(100)
	if len(w.failed) > 0 {
		t.Fatalf("reported when it was back: %v", w.failed)
	}
}

// Who is late has most likely a slow disk: it is asked what it has, and gets nothing twice. Who lacks what it was sent
// gets it again, long before it would be dropped.
func TestWhoIsLateIsAskedFirst(t *testing.T) {
	for _, lost := range []bool{false, true} {
		w := newTrio(t)
		w.put("o", "hello")
		sent := 0
		w.lose = func(to wire.OSDID, m wire.Message) bool {
			switch m := m.(type) {
			case *wire.Repl:
				if to == 2 && len(m.Entries) > 0 {
					sent++
					return lost && sent == 1
				}
			case *wire.ReplAck:
				return !lost
			}
			return false
		}
		tid := w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("!")})
		w.run(10)
		if !lost && sent != 1 {
			t.Errorf("a late member was sent the same %d times", sent)
		}
		if _, ok := w.replies[tid]; lost && (!ok || sent != 2) {
			t.Errorf("a lost message: sent %d times, answered: %v", sent, ok)
		}
		w.lose = nil
		w.run(10)
		w.all("o", "hello!")
	}
}

// A member answers a message with entries when they are durable, and not before as well.
func TestAWriteIsAcknowledgedOnce(t *testing.T) {
	w := newTrio(t)
	w.put("o", "hello")
	w.run(1)
	w.send(testPG, 1, "o", wire.ObjOp{Kind: wire.ObjAppend, Data: []byte("!")})
	sends := append([]Send{}, w.osds[0].Flush().Sends...)
	w.osds[0].Done()
	if len(sends) != 2 {
		t.Fatalf("%d messages to two members", len(sends))
	}
	for _, s := range sends {
		o := w.osds[s.To]
		o.Step(&Event{Kind: EvPeer, Now: w.now, From: inst(0), Msg: s.Msg, Data: slices.Concat(s.Data...), Sums: []uint32{}})
		if e := o.Flush(); len(e.Sends) != 0 {
			t.Errorf("osd.%d says %+v before anything is durable", s.To, e.Sends[0].Msg)
		}
		o.Done()
		w.stores[s.To].Commit(-1)
		e := o.Flush()
		if len(e.Sends) != 1 {
			t.Fatalf("osd.%d sends %d messages when it is", s.To, len(e.Sends))
		}
		if a, ok := e.Sends[0].Msg.(*wire.ReplAck); !ok || a.Version != o.order[0].log.Last() || a.Sent != w.now {
			t.Errorf("osd.%d says %+v, want version %v and the lease of %d", s.To, e.Sends[0].Msg, o.order[0].log.Last(), w.now)
		}
		o.Done()
	}
}

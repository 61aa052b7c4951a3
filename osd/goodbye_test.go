package osd

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// writeAs runs the first write of a client, and returns its version.
func (w *trio) writeAs(client wire.Instance) wire.Version {
	w.t.Helper()
	return w.resendAs(client, 0).Version
}

// resendAs sends that write as one that was submitted some hours ago.
func (w *trio) resendAs(client wire.Instance, hours uint32) *wire.OSDReply {
	w.t.Helper()
	delete(w.replies, 1)
	w.osds[0].Step(&Event{Kind: EvOp, Now: w.now, Conn: 1, Tid: 1, From: client, Data: []byte("x"),
		Msg: &wire.OSDOp{Epoch: 1, Oldest: 1, PG: testPG, Object: "o", AgeSeconds: hours * 3600,
			Ops: []wire.ObjOp{{Kind: wire.ObjAppend, DataLen: 1}}}})
	w.run(1)
	if w.replies[1].Msg == nil {
		w.t.Fatal("no answer")
	}
	return w.replies[1].Msg
}

// trimLog writes enough for all earlier entries to be trimmed.
func (w *trio) trimLog() {
	for range 2 {
		for range 330 {
			w.send(testPG, 1, "filler", wire.ObjOp{Kind: wire.ObjCreate})
		}
		w.run(1)
	}
}

// wantClients checks the dedup tables in memory and in the stores.
func (w *trio) wantClients(n int) {
	w.t.Helper()
	for i, o := range w.osds {
		if got, stored := o.Query(w.now)[0].DedupClients, len(w.stores[i].Meta(testPG, fmt.Sprintf("d/%d.", wire.KindClient))); got != n || stored != n {
			w.t.Errorf("osd.%d remembers %d clients and stores %d, want %d", i, got, stored, n)
		}
	}
}

func TestGoodbyeRetiresAClient(t *testing.T) {
	w := newTrio(t)
	left, waiting := wire.Instance{Kind: wire.KindClient, Nonce: 7}, wire.Instance{Kind: wire.KindClient, Nonce: 8}
	w.writeAs(left)
	v := w.writeAs(waiting)
	w.trimLog()
	w.wantClients(3)
	w.osds[0].Goodbye(left, &wire.OSDGoodbye{Answered: 1})
	w.osds[0].Goodbye(waiting, &wire.OSDGoodbye{Answered: 0})
	w.trimLog()
	w.wantClients(2)
	if again := w.writeAs(waiting); again != v || w.at(2, "o") != "xx" {
		t.Errorf("an unanswered write ran twice: as %v and %v", v, again)
	}
}

// Clients of 0.2.0 say no goodbye. An outage must not count as their silence.
func TestSilentClientsExpire(t *testing.T) {
	const hour = 3600e9
	w := newTrio(t)
	w.writeAs(wire.Instance{Kind: wire.KindClient, Nonce: 7})
	w.trimLog()
	w.now += 1000 * hour
	for range 23 {
		w.now += hour
		w.trimLog()
	}
	w.wantClients(2)
	for range 3 {
		w.now += hour
		w.trimLog()
	}
	w.wantClients(1)
}

// A client may be cut off from one PG for days, with a write whose answer was lost.
func TestAWriteWhoseResultHasExpiredDoesNotRunAgain(t *testing.T) {
	const hour = 3600e9
	w := newTrio(t)
	cutOff := wire.Instance{Kind: wire.KindClient, Nonce: 7}
	w.writeAs(cutOff)
	for range 27 {
		w.now += hour
		w.run(1)
		w.trimLog()
	}
	w.restart(0)
	w.lead(2, 0)
	w.run(30)
	if r := w.resendAs(cutOff, 28); r.Status != wire.OSDBlocklisted || w.at(0, "o") != "x" {
		t.Errorf("status %d, and the object has %q", r.Status, w.at(0, "o"))
	}

	w.now += 100 * hour // nothing expires in an outage, so a write that has waited for its end runs
	w.run(1)
	if r := w.resendAs(wire.Instance{Kind: wire.KindClient, Nonce: 8}, 100); r.Status != wire.OSDDone || w.at(0, "o") != "xx" {
		t.Errorf("after an outage: status %d, and the object has %q", r.Status, w.at(0, "o"))
	}
}

package osd

import (
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

func clientNumber(n uint64) wire.Instance { return wire.Instance{Kind: wire.KindClient, Nonce: n} }

func TestGrantsNeverExceedTheFreeSpace(t *testing.T) {
	const total, need = 100 << 20, 1 << 20
	w := newTrio(t)
	w.stores[0].SetTotal(total)
	o, granted := w.osds[0], uint64(0)
	for i := range uint64(200) {
		g := o.Reserve(ConnID(10+i), clientNumber(10+i), &wire.SpaceRequest{Need: need, Want: total})
		granted += g.Bytes
		if g.Full {
			t.Fatal("an empty store is reported as full")
		}
	}
	if granted < 93<<20 || granted > total/100*96 {
		t.Errorf("%d MiB of 100 were granted", granted>>20)
	}
	write := wire.ObjOp{Kind: wire.ObjWrite, Data: make([]byte, need)}
	if r := w.op("a", write); r.Msg.Status != wire.OSDFull {
		t.Error("a write without a grant took reserved space")
	}
	for i := range 200 {
		o.Step(&Event{Kind: EvConnClosed, Now: w.now, Conn: ConnID(10 + i)})
	}
	w.run(30)
	if r := w.op("a", write); r.Msg.Errno != 0 || o.space.Reserved() != 0 {
		t.Errorf("after the clients left: errno %d, %d bytes reserved", r.Msg.Errno, o.space.Reserved())
	}
}

func TestWhoMayWriteIntoTheReserve(t *testing.T) {
	data := wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("x")}
	entry := wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: []wire.KV{{Key: "k"}}}
	for _, c := range []struct {
		permille int
		flags    wire.OSDOpFlags
		step     wire.ObjOp
		refused  bool
	}{
		{955, 0, data, true},
		{955, wire.OSDRelocating, data, true},
		{955, wire.OSDGranted, data, false},
		{965, wire.OSDGranted, data, true},
		{965, wire.OSDFullTry, data, false},
		{990, wire.OSDFullTry, data, true},
		{990, wire.OSDFullTry, entry, false},
	} {
		w := newTrio(t)
		w.op("filler", wire.ObjOp{Kind: wire.ObjWrite, Data: make([]byte, c.permille*object.BlockBytes)})
		w.stores[0].SetTotal(1000 * object.BlockBytes)
		w.run(2)
		if got := w.osds[0].space.Refuses(&wire.OSDOp{Flags: c.flags, Ops: []wire.ObjOp{c.step}}, w.osds[0].space.Fullness()); got != c.refused {
			t.Errorf("%v with flags %d at %d per mille: refused is %v", c.step.Kind, c.flags, c.permille, got)
		}
	}
}

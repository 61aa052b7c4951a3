package mds

import (
	"testing"

	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// appendTurn lets c, the loner, append and give up its caps, as a mount does. Then next asks for them.
func (c *capClient) appendTurn(ino wire.Ino, size uint64, recoverable bool, next *capClient) {
	c.write(ino, size)
	c.dirty[ino].Appended, c.want[ino] = recoverable, 0
	c.answer(ino, c.caps[ino], c.caps[ino].bits&^caps.FileMask)
	next.wants(ino, wA)
	c.w.pass(50e6)
}

// appenders returns two clients that have each had a turn. The first is the loner.
func appenders(w *capWorld) (c1, c2 *capClient, ino wire.Ino) {
	c1, c2 = w.client("c1"), w.client("c2")
	ino = c1.create("log", wA)
	c2.must(wire.Request{Op: wire.OpLookup, Ino: wire.RootIno, Name: "log"})
	c1.wants(ino, wA)
	c1.appendTurn(ino, 10, true, c2)
	c2.appendTurn(ino, 20, true, c1)
	return c1, c2, ino
}

func TestAnAppendersTurnWaitsOnlyForASizeThatCouldBeLost(t *testing.T) {
	for _, recoverable := range []bool{true, false} {
		w := newCapWorld(t)
		c1, c2, ino := appenders(w)
		w.slowDisk = true
		c1.appendTurn(ino, 30, recoverable, c2)
		if k := c2.caps[ino]; k.bits.Has(caps.FileExcl|caps.FileWr) != recoverable || recoverable && k.size != 30 {
			t.Errorf("recoverable %v: the next appender has %v and the size %d", recoverable, k.bits, k.size)
		}
	}
}

func TestAnAppendersSizeSurvivesItsDeathAndTheRanks(t *testing.T) {
	w := newCapWorld(t)
	c1, c2, ino := appenders(w)
	w.slowDisk = true
	c1.appendTurn(ino, 30, true, c2)
	c1.mute, c1.deaf, w.slowDisk = true, true, false
	w.crash(6)
	c2.send(0, c2.claims(map[wire.Ino]string{ino: "log"}))
	w.pass(60e9)
	c3 := w.client("c3")
	rep := c3.must(wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskFile})
	if size := rep.Target.Attr.Size; size != 30 {
		t.Errorf("the size is %d; the next appender was told 30", size)
	}
}

// An fsync may have left the size to the objects.
func TestAResumedMountsSizeSurvivesTheRank(t *testing.T) {
	w := newCapWorld(t)
	c := w.client("c")
	ino := c.create("f", wW)
	c.write(ino, 100)
	w.pass(1e9)
	c.inst = c.inst.Successor()
	c.deafTo = func(m wire.Message) bool { return m.WireType() == wire.TSessionResumed }
	c.loose, w.hold = true, true
	clear(c.dirty)
	c.send(0, &wire.SessionResume{Instance: c.inst, Attempt: 1, Open: []wire.Ino{ino}})
	probe := wire.DataObject(2, ino, 0).Name
	for i := 0; i >= 0; {
		if i = slices.IndexFunc(w.pending, func(p pendingWork) bool { return p.lane != probe }); i >= 0 {
			w.one(func(int) int { return i })
		}
	}
	if len(w.pending) == 0 {
		t.Fatal("no probe is under way")
	}
	w.crash(6)
	clear(c.caps)
	c.send(0, c.claims(nil))
	w.pass(30e9)
	rep := c.must(wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskFile})
	if size := rep.Target.Attr.Size; size != 100 {
		t.Errorf("the size is %d", size)
	}
}

// The cap that an appender declares between two turns does not show that a size is missing.
func TestAnAppendersSizeSurvivesItsDeathDuringReconnect(t *testing.T) {
	w := newCapWorld(t)
	c1, c2, ino := appenders(w)
	w.slowDisk = true
	c1.appendTurn(ino, 30, true, c2)
	c1.mute, c1.deaf, w.slowDisk = true, true, false
	w.crash(6)
	firstPart := c1.claims(map[wire.Ino]string{ino: "log"})
	firstPart.Last, firstPart.Caps[0].Issued = false, caps.Pin
	c1.send(0, firstPart)
	c2.send(0, c2.claims(map[wire.Ino]string{ino: "log"}))
	w.pass(60e9)
	rep := w.client("c3").must(wire.Request{Op: wire.OpGetattr, Ino: ino, Mask: wire.MaskFile})
	if size := rep.Target.Attr.Size; size != 30 {
		t.Errorf("the size is %d; the next appender was told 30", size)
	}
}

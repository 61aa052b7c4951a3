package mds

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

const inlineText = "small"

func inlineClient(w *capWorld, name string) *capClient {
	c := w.client(name)
	w.r.sessions.Get(uint64(c.key)).Features = wire.ClientInline
	return c
}

// createInline makes the file "f", whose creator then keeps only p.
func createInline(w *capWorld) (*capClient, wire.Ino) {
	c := inlineClient(w, "creator")
	ino := c.create("f", wW)
	c.tid++
	c.want[ino] = 0
	c.raw(ino, func(u *wire.CapUpdate) {
		u.FlushTid, u.Dirty, u.Set, u.Retained = c.tid, caps.FileWr, wire.SetSize, caps.Pin
		u.Attr.Size, u.Inline = uint64(len(inlineText)), []byte(inlineText)
	})
	c.caps[ino].bits = caps.Pin
	return c, ino
}

func firstObject(w *capWorld, ino wire.Ino) *objects.Object {
	return w.objs[wire.DataObject(2, ino, 0)]
}

func TestInlineDataComesWithTheOpen(t *testing.T) {
	w := newCapWorld(t)
	_, ino := createInline(w)
	st := inlineClient(w, "reader").openFile(ino, wR).Target
	if string(st.InlineData) != inlineText || !st.Cap.Inline || firstObject(w, ino) != nil {
		t.Errorf("data %q, cap %+v, object %v", st.InlineData, st.Cap, firstObject(w, ino))
	}
}

func TestInlineDataMovesBeforeAWriteOrAReleasedReader(t *testing.T) {
	for name, open := range map[string]func(*capWorld, wire.Ino) *wire.Reply{
		"writer":   func(w *capWorld, ino wire.Ino) *wire.Reply { return inlineClient(w, "c").openFile(ino, wW) },
		"released": func(w *capWorld, ino wire.Ino) *wire.Reply { return w.client("c").openFile(ino, wR) },
	} {
		w := newCapWorld(t)
		_, ino := createInline(w)
		w.spy.toClient = func(_ *capClient, _ wire.Tid, m wire.Message) {
			rep, ok := m.(*wire.Reply)
			if o := firstObject(w, ino); ok && rep.Target != nil && (o == nil || string(o.Data) != inlineText) {
				t.Errorf("%s: opened while the object is %v", name, o)
			}
		}
		if st := open(w, ino).Target; st.Cap.Inline || st.InlineData != nil {
			t.Errorf("%s: still inline: %+v", name, st)
		}
	}
}

// The rank dies when the object is written. The file is still inline, and its purge must remove the object.
func TestInterruptedMoveLeavesNoObject(t *testing.T) {
	w := newCapWorld(t)
	creator, ino := createInline(w)
	w.hold = true
	creator.request(wire.Request{Op: wire.OpOpen, Ino: ino, Want: wW})
	for firstObject(w, ino) == nil {
		if len(w.pending) == 0 {
			t.Fatal("the object is never written")
		}
		next := w.pending[0].fn
		w.pending = slices.Delete(w.pending, 0, 1)
		next()
	}
	w.crash(6)
	clear(creator.caps)
	creator.send(0, creator.claims(nil))
	creator.must(wire.Request{Op: wire.OpUnlink, Ino: wire.RootIno, Name: "f"})
	w.pass(30e9)
	if firstObject(w, ino) != nil {
		t.Error("the object has outlived its file")
	}
}

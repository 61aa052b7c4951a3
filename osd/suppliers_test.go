package osd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

const suppliedObjects = 100

func suppliedName(i int) string { return fmt.Sprintf("o%03d", i) }

// behindByMany returns a trio whose osd.2 has missed the creation of many objects.
func behindByMany(t *testing.T) *trio {
	w := newTrio(t)
	w.away(2)
	for i := range suppliedObjects {
		w.put(suppliedName(i), "data of "+suppliedName(i))
	}
	return w
}

func (w *trio) wantSupplied() {
	w.t.Helper()
	if s := w.osds[2].Query(w.now)[0]; s.Missing != 0 {
		w.t.Fatalf("not filled: %+v", s)
	}
	for i := range suppliedObjects {
		if got, want := w.at(2, suppliedName(i)), w.at(0, suppliedName(i)); got != want || !strings.Contains(got, "o") {
			w.t.Errorf("the learner has %q for %q", got, want)
		}
	}
}

func TestMembersSendCopiesToo(t *testing.T) {
	w := behindByMany(t)
	w.learning(3)
	w.run(5)
	w.wantSupplied()
	primary, member := w.osds[0].Stats().Copied, w.osds[1].Stats().Copied
	if primary+member != suppliedObjects || min(primary, member) < suppliedObjects/4 {
		t.Errorf("the primary sent %d objects and the member %d, of %d", primary, member, suppliedObjects)
	}
}

func TestThePrimarySendsWhatAMemberCannotRead(t *testing.T) {
	w := behindByMany(t)
	for i := range suppliedObjects {
		w.stores[1].Damage(testPG, suppliedName(i))
	}
	w.learning(3)
	w.run(5)
	w.wantSupplied()
	if n := w.osds[1].Stats().Copied; n != 0 {
		t.Errorf("the member sent %d damaged objects", n)
	}
}

func TestALaggingMembersCopiesAreNotInstalled(t *testing.T) {
	w := behindByMany(t)
	copying := false
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		_, request := m.(*wire.CopyGet)
		return request && !copying
	}
	w.learning(3)
	w.run(2)
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		_, request := m.(*wire.CopyGet)
		_, entries := m.(*wire.Repl)
		return request && !copying || entries && to == 1
	}
	w.oldest = w.tid + 1
	for i := range suppliedObjects {
		w.send(testPG, 3, suppliedName(i), wire.ObjOp{Kind: wire.ObjWrite, Data: []byte("NEW"), DataLen: 3})
	}
	w.run(1)
	copying = true
	w.run(5)
	w.wantSupplied()
	if w.osds[1].Stats().Copied == 0 || !strings.HasPrefix(w.at(2, suppliedName(0)), "NEW") {
		t.Errorf("the member sent %d copies, and the learner has %q", w.osds[1].Stats().Copied, w.at(2, suppliedName(0)))
	}
}

// Members of earlier releases ignore a learner.
func TestASilentMemberOnlyDelaysRecovery(t *testing.T) {
	w := behindByMany(t)
	w.lose = func(to wire.OSDID, m wire.Message) bool {
		_, request := m.(*wire.CopyGet)
		return request && to == 1
	}
	w.learning(3)
	w.run(40)
	w.wantSupplied()
}

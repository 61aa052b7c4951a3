package subtree

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

func TestDelayIgnoresOneSlowClient(t *testing.T) {
	var d Delay
	for i := range 100 {
		d.Observe(2e6)
		if i%20 == 0 {
			d.Observe(9e9)
		}
	}
	if d.Ns() != 2e6 {
		t.Errorf("one in twenty is slow, and the delay counts as %d ms", d.Ns()/1e6)
	}
	for range 40 {
		d.Observe(8e8)
	}
	if d.Ns() < 7e8 || d.Ns() > 8e8 {
		t.Errorf("everybody waits 800 ms, and the delay counts as %d ms", d.Ns()/1e6)
	}
	d.Observe(1e6)
	if d.Ns() != 1e6 {
		t.Errorf("it is over, and counts as %d ms", d.Ns()/1e6)
	}
}

func TestWindowFollowsTheAnswers(t *testing.T) {
	w := new(Delay).Window(0)
	w.Answered(w.Size(), targetNs)
	grown := w.Size()
	w.Answered(grown, 4*targetNs)
	if grown != 2*MinWindow || w.Size() != MinWindow {
		t.Errorf("%d after fast answers, %d after slow ones", grown, w.Size())
	}
}

func TestFragmentIndexesFollowTheRows(t *testing.T) {
	const self, other, dir, frag = 1, 2, 10, 11
	table := NewTable(&env.Env{Rank: self})
	for _, c := range []struct {
		state              record.SubtreeState
		rank               wire.Rank
		named              bool
		exported, imported int
	}{
		{record.Exported, other, true, 1, 0},
		{record.Importing, other, true, 1, 0},
		{record.NoSubtree, other, false, 0, 0},
		{record.Importing, other, false, 0, 0},
		{record.Imported, other, false, 0, 1},
		{record.Imported, self, false, 1, 1},
		{record.NoSubtree, other, false, 0, 0},
	} {
		table.Set(record.Subtree{Ino: frag, Parent: dir, Name: "/20000", State: c.state, Rank: c.rank, Named: c.named})
		got := [...]int{len(table.ExportedFrags(dir)), len(table.Distributed()), len(table.ImportedFrags(dir)), table.NumImportedFrags()}
		if got != [...]int{c.exported, c.exported, c.imported, c.imported} || (table.KnownDir(frag) == dir) != (c.imported > 0) {
			t.Errorf("%+v: %v, known as %v", c, got, table.KnownDir(frag))
		}
	}
	if table.Len() != 0 {
		t.Error("a row is left")
	}
}

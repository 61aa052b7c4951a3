package rankjournal

import (
	"errors"
	"math"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/journal"
)

// fixture is a journal whose frames hold 64 bytes at most, so that long is split into three.
type fixture struct {
	stored  []byte
	visible int            // how much of stored a read sees
	ends    []journal.Mark // of each entry
	applied []string
}

var (
	header = journal.Header{Inc: 1}
	long   = strings.Repeat("l", 150)
)

func written(entries ...string) *fixture {
	f := &fixture{}
	w := journal.NewWriter(journal.Mark{}, header.Inc, journal.Limits{Run: 1 << 10, Record: 64})
	for _, entry := range entries {
		w.CommitSplit(append(w.Begin(), entry...))
		f.ends = append(f.ends, w.Mark())
	}
	for off, run, ok := w.Next(); ok; off, run, ok = w.Next() {
		f.stored = append(f.stored, run...)
		w.Done(off)
	}
	f.visible = len(f.stored)
	return f
}

func (f *fixture) read(off journal.Pos, _ int) ([]byte, error) {
	return f.stored[min(int(off), f.visible):f.visible], nil
}

func (f *fixture) apply(entry journal.Record) error {
	f.applied = append(f.applied, string(entry.Data))
	return nil
}

func TestSecondPassContinuesWhereverTheFirstEnded(t *testing.T) {
	entries := []string{"a", long, "b"}
	for visible := range len(written(entries...).stored) {
		f := written(entries...)
		cursor := At(journal.Mark{})
		for _, f.visible = range []int{visible, len(f.stored)} {
			end, err := cursor.Begin(f.read, header, f.apply).Finish()
			if err != nil || end.Mark != cursor.Mark() {
				t.Fatalf("%d bytes: the pass ends at %+v, the cursor at %+v: %v", f.visible, end, cursor.Mark(), err)
			}
		}
		if !slices.Equal(f.applied, entries) || cursor.Mark() != f.ends[2] {
			t.Fatalf("%d bytes at first: applied %q up to %+v", visible, f.applied, cursor.Mark())
		}
	}
}

func TestUntilStopsAtItsLimit(t *testing.T) {
	f := written("a", "b", "c")
	cursor := At(f.ends[0])
	err := cursor.Begin(f.read, header, f.apply).Until(f.ends[1].Pos)
	if err != nil || !slices.Equal(f.applied, []string{"b"}) || cursor.Mark() != f.ends[1] {
		t.Errorf("applied %q up to %+v: %v", f.applied, cursor.Mark(), err)
	}
}

func TestOnlyFinishReportsAHole(t *testing.T) {
	f := written("a", "b")
	f.visible = int(f.ends[0].Pos)
	cursor := At(journal.Mark{})
	pass := cursor.Begin(f.read, journal.Header{Inc: 1, Durable: f.ends[1].Pos}, f.apply)
	if err := pass.Until(math.MaxInt64); err != nil {
		t.Fatal(err)
	}
	if _, err := pass.Finish(); !errors.Is(err, journal.ErrHole) || cursor.Mark() != f.ends[0] {
		t.Errorf("read up to %+v: %v", cursor.Mark(), err)
	}
}

func TestRefusedEntryDoesNotAdvanceTheCursor(t *testing.T) {
	f := written("a", "b")
	refused := errors.New("refused")
	cursor := At(f.ends[0])
	_, err := cursor.Begin(f.read, header, func(journal.Record) error { return refused }).Finish()
	var unjoined *JoinError
	if !errors.Is(err, refused) || errors.As(err, &unjoined) || cursor.Mark() != f.ends[0] {
		t.Errorf("read up to %+v: %v", cursor.Mark(), err)
	}
}

func TestEntryWithoutItsFirstFrameIsAJoinError(t *testing.T) {
	f := written(long)
	second := journal.Mark{Pos: journal.Pos(journal.FrameBytes(64)), Seq: 1, Inc: 1}
	cursor := At(second)
	_, err := cursor.Begin(f.read, header, f.apply).Finish()
	var unjoined *JoinError
	if !errors.As(err, &unjoined) || len(f.applied) != 0 || cursor.Mark() != second {
		t.Errorf("applied %q up to %+v: %v", f.applied, cursor.Mark(), err)
	}
}

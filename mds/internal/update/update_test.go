package update_test

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
)

func TestOnlyStampedEntriesDelayReplies(t *testing.T) {
	f := ranktest.New(0)
	in := f.Add(f.Root, "f", record.ModeReg)
	f.Updates.Defer(record.Transaction{ID: 7})
	e := f.Updates.BeginUnstamped()
	e.AddInode(in)
	f.Updates.Submit(e)
	if in.Stamp.Pos() != 0 || !f.Root.Dir().Dirty() || len(e.Parts) != 1 {
		t.Errorf("unstamped: stamp %d, dirty %v, records %v", in.Stamp.Pos(), f.Root.Dir().Dirty(), e.Parts)
	}
	e = f.Updates.Begin()
	e.AddInode(in)
	e.Session = 5
	if pos := f.Updates.Submit(e); in.Stamp.For(6) != pos || in.Stamp.For(5) != 0 || len(e.Parts) != 0 {
		t.Errorf("entry at %d: others wait for %d, its author for %d", pos, in.Stamp.For(6), in.Stamp.For(5))
	}
}

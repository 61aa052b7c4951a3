package datadir

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestClaimRaisesTheFormatWhereRanksRun(t *testing.T) {
	for role, want := range map[string]int{"mon": 1, "osd": 1, "mds": 3, "demo": 3} {
		dir := t.TempDir()
		if err := WriteMeta(dir, Meta{Role: role, Name: role, Format: 1}); err != nil {
			t.Fatal(err)
		}
		d, err := Claim(dir, wire.UUID{}, role, role)
		if err != nil {
			t.Fatal(err)
		}
		d.Close()
		if m, err := ReadMeta(dir); err != nil || m.Format != want {
			t.Errorf("%s: format %d, want %d: %v", role, m.Format, want, err)
		}
	}
}

// A monitor must start again after it has logged a change of its own level, and only up to that.
func TestMonitorReadsTheFormatOfEachLevel(t *testing.T) {
	dir := &Dir{Path: t.TempDir()}
	if err := WriteMeta(dir.Path, Meta{Role: "mon", Name: "mon.a", Format: 1}); err != nil {
		t.Fatal(err)
	}
	for level := wire.Level1; level <= wire.CurrentLevel+1; level++ {
		if err := dir.RequireLevel(level); err != nil {
			t.Fatal(err)
		}
		_, err := ReadMeta(dir.Path)
		if known := level <= wire.CurrentLevel; known != (err == nil) {
			t.Errorf("level %d: ReadMeta returned %v", level, err)
		}
	}
}

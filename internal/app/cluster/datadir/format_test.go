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

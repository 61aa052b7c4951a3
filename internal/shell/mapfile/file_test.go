package mapfile

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func TestDamagedFilesAreRefused(t *testing.T) {
	path := filepath.Join(t.TempDir(), "backup")
	if err := Backup.Write(path, []byte("state")); err != nil {
		t.Fatal(err)
	}
	if got, err := Backup.Read(path); err != nil || string(got) != "state" {
		t.Fatalf("read %q, %v", got, err)
	}
	if fi, err := os.Stat(path); err != nil || fi.Mode().Perm() != 0o600 {
		t.Errorf("others can read it: %v, %v", fi, err)
	}
	whole, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for i := range whole {
		flipped := slices.Clone(whole)
		flipped[i] ^= 1
		for _, b := range [][]byte{whole[:i], flipped} {
			if err := os.WriteFile(path, b, 0o600); err != nil {
				t.Fatal(err)
			}
			if _, err := Backup.Read(path); err == nil {
				t.Errorf("accepted %q", b)
			}
		}
	}
}

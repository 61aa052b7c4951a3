package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/spare"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/wire"
)

// Every mix-up of directories is reported by name, and changes nothing in the directory.
func TestDirectoryBelongsToOneDaemon(t *testing.T) {
	us, them := wire.UUID{1}, wire.UUID{2}
	dir := filepath.Join(t.TempDir(), "osd.0")
	d, err := Claim(dir, us, "osd", "osd.0")
	if err != nil {
		t.Fatal(err)
	}
	_, err = Claim(dir, us, "osd", "osd.0")
	errtest.Contains(t, err, dir, "in use by another capstan process")
	d.Close()
	d, err = Claim(dir, wire.UUID{}, "osd", "osd.0")
	if err != nil || d.Meta.Cluster != us.String() {
		t.Fatalf("claimed again: %v %+v", err, d)
	}
	d.Close()
	_, err = Claim(dir, them, "osd", "osd.0")
	errtest.Contains(t, err, dir, "belongs to cluster "+us.String(), them.String(), "choose another directory")
	_, err = Claim(dir, us, "osd", "osd.1")
	errtest.Contains(t, err, "belongs to osd.0", "osd.1")

	if err := WriteMeta(dir, Meta{Cluster: us.String(), Role: "osd", Name: "osd.0", Format: encryptedFormat + 1}); err != nil {
		t.Fatal(err)
	}
	_, err = Claim(dir, us, "osd", "osd.0")
	errtest.Contains(t, err, dir, "data format 5", "newer capstan")
	meta := filepath.Join(dir, MetaFile)
	if err := errors.Join(spare.Drop(meta), os.WriteFile(meta, []byte("\x00\x01"), 0o644)); err != nil {
		t.Fatal(err)
	}
	_, err = Claim(dir, us, "osd", "osd.0")
	errtest.Contains(t, err, dir, "damaged")

	home := t.TempDir()
	if err := os.WriteFile(filepath.Join(home, "thesis.tex"), nil, 0o644); err != nil {
		t.Fatal(err)
	}
	_, err = Claim(home, us, "osd", "osd.0")
	errtest.Contains(t, err, home, "not empty", "choose an empty one")
	if _, err := os.Stat(filepath.Join(home, MetaFile)); !errors.Is(err, fs.ErrNotExist) {
		t.Error("a meta file was written into somebody's home")
	}
	_, err = Claim("", us, "osd", "osd.0")
	errtest.Contains(t, err, "osd.0", "--data", "osd_data")
}

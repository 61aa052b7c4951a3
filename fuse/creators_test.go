package fuse_test

import (
	"fmt"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/fuse"
)

// Some kernels ask for the directory's attributes after each change, so mkdir is the measure.
func TestCreateCostsNoGetattrOfTheFile(t *testing.T) {
	const n = 50
	m := mount(t)
	getattrs := func(prefix string, create func(string) error) uint64 {
		before := fuse.Ops()["GETATTR"]
		for i := range n {
			must(t, create(m.path(fmt.Sprint(prefix, i))))
		}
		return fuse.Ops()["GETATTR"] - before
	}
	dirs := getattrs("d", func(p string) error { return os.Mkdir(p, 0o755) })
	if files := getattrs("f", func(p string) error { return os.WriteFile(p, nil, 0o644) }); files > dirs+n/2 {
		t.Errorf("%d GETATTRs for %d files, and %d for as many directories", files, n, dirs)
	}
}

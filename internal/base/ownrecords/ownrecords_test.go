package ownrecords

import (
	"errors"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

const (
	dir  = syscall.S_IFDIR
	link = syscall.S_IFLNK
)

func TestOnlyRootsInodesAreTrusted(t *testing.T) {
	for _, c := range []struct {
		path     string
		file     perm.File
		fileType uint32
		trusted  bool
	}{
		{CSI, perm.File{Mode: dir | 0o700}, dir, true},
		{CSI, perm.File{Mode: dir | 0o2700, GID: 100}, dir, true}, // made in a root with the setgid bit
		{CSI, perm.File{Mode: dir | 0o700, UID: 1000}, dir, false},
		{CSI, perm.File{Mode: link | 0o777}, dir, false},
		{CSI + "/seal", perm.File{Mode: link | 0o777}, link, true},
		{CSI + "/seal", perm.File{Mode: link | 0o777, UID: 1000}, link, false},
		{S3 + "/keys", perm.File{Mode: dir | 0o750}, dir, false},
		{Purges, perm.File{Mode: dir | 0o1777}, dir, false},
		{Volumes, perm.File{Mode: dir | 0o775}, dir, true},
		{Volumes, perm.File{Mode: dir | 0o755, UID: 1000}, dir, false},
	} {
		if err := Check(c.path, c.file, c.fileType); (err == nil) != c.trusted || err != nil && !errors.Is(err, ErrUntrusted) {
			t.Errorf("%s with uid %d and mode %o: %v", c.path, c.file.UID, c.file.Mode, err)
		}
	}
}

func TestATreeIsRootsAndHasItsPlace(t *testing.T) {
	for _, c := range []struct {
		inRoot bool
		name   string
		file   perm.File
		want   bool
	}{
		{true, CSI, perm.File{Mode: dir | 0o755}, true}, // it is refused, but must survive until root repairs it
		{true, CSI, perm.File{Mode: dir | 0o700, UID: 1000}, false},
		{true, Volumes, perm.File{Mode: dir | 0o700}, false},
		{false, CSI, perm.File{Mode: dir | 0o700}, false},
		{false, S3, perm.File{Mode: dir | 0o700}, true},
		{false, S3, perm.File{Mode: dir | 0o755}, false},
	} {
		if got := IsTree(c.inRoot, c.name, c.file); got != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestHolding(t *testing.T) {
	for path, want := range map[string]string{"": "", "/": "", "//.s3/keys/": S3, "a/../.csi": CSI, "/volumes/a": Volumes, "/a/.csi": "", "/.s3x": ""} {
		if got := Holding(path); got != want {
			t.Errorf("%q: got %q, want %q", path, got, want)
		}
	}
}

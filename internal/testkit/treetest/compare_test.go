package treetest

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

func TestEachAspectShowsItsChange(t *testing.T) {
	rewrite := func(f string) error { return os.WriteFile(f, []byte("new"), 0o644) }
	relink := func(f string) error { return errors.Join(os.Remove(f+"2"), os.Link(f, f+"2")) }
	backdate := func(f string) error { return os.Chtimes(f, time.Unix(1, 0), time.Unix(1, 0)) }
	for aspect, change := range map[Aspect]func(file string) error{
		Contents:       rewrite,
		SparseContents: rewrite,
		HardLinks:      relink,
		LinkCount:      relink,
		Identity:       relink,
		Mtime:          backdate,
		Atime:          backdate,
		Xattrs:         func(f string) error { return unix.Setxattr(f, "user.a", nil, 0) },
	} {
		dir := t.TempDir()
		Must(t, os.WriteFile(dir+"/f", []byte("old"), 0o644), os.WriteFile(dir+"/f2", []byte("old"), 0o644))
		with, without := Read(t, dir, aspect), Read(t, dir, 0)
		Must(t, change(dir+"/f"))
		Equal(t, Read(t, dir, 0), without)
		if diff(Read(t, dir, aspect), with) == nil {
			t.Errorf("aspect %#x shows no difference", aspect)
		}
	}
}

func TestMissingAndExtraNamesDiffer(t *testing.T) {
	file := Entry{Mode: unix.S_IFREG}
	got := strings.Join(diff(Tree{"a": file, "b": file}, Tree{"b": file, "c": file}), ", ")
	if want := `"a" should not exist, "c" is missing`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

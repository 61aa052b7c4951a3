package walk

import (
	"errors"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestSubtreeReadsInProportionToItself(t *testing.T) {
	for _, c := range []struct {
		all, dirs int
		path      string
	}{{1111, 11, "/d1/d11"}, {1111, 111, "/d1/"}, {11111, 111, "/d1/d11"}} {
		s := newSynthetic(t, c.all)
		rep, err := CheckSubtree(t.Context(), s, syntheticParams, c.path, nil)
		if err != nil {
			t.Fatal(err)
		}
		if len(rep.Findings) > 0 || rep.Sum.Dirs != c.dirs || rep.Sum.Inodes != c.dirs*inosPerDir || len(rep.Unchecked) == 0 {
			t.Errorf("%+v: %+v", c, rep)
		}
		n := s.requests.Load()
		t.Logf("%+v: %d requests", c, n)
		if n > int64(3*c.dirs) || s.lists.Load() > 0 {
			t.Errorf("%+v: %d requests and %d listings", c, n, s.lists.Load())
		}
	}
}

func TestSubtreeReportsOnlyItsOwnDamage(t *testing.T) {
	s := newSynthetic(t, 200)
	s.keep = func(ino wire.Ino) bool {
		return !slices.Contains([]wire.Ino{dirIno(1), fileIno(111, 2), fileIno(20, filesPerDir), fileIno(2, 1)}, ino)
	}
	rep, err := CheckSubtree(t.Context(), s, syntheticParams, "/d1", nil)
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, f := range rep.Findings {
		got = append(got, f.Path)
	}
	if want := []string{"/d1", "/d1/d20/link", "/d1/d11/d111/" + fileName(2)}; !slices.Equal(got, want) {
		t.Errorf("found %q, want %q", got, want)
	}
}

func TestSubtreeMustBeADirectory(t *testing.T) {
	s := newSynthetic(t, 20)
	for path, want := range map[string]error{"/d1/none": syscall.ENOENT, "/d1/" + fileName(1): syscall.ENOTDIR} {
		if _, err := CheckSubtree(t.Context(), s, syntheticParams, path, nil); !errors.Is(err, want) {
			t.Errorf("%s: %v", path, err)
		}
	}
	if _, err := CheckSubtree(t.Context(), s, syntheticParams, "d1", nil); err == nil || !strings.Contains(err.Error(), "begin with /") {
		t.Errorf("a relative path: %v", err)
	}
}

func TestPathsOfInodes(t *testing.T) {
	want := map[wire.Ino]string{wire.RootIno: "/", dirIno(11): "/d1/d11", fileIno(20, 1): "/d1/d20/" + fileName(1),
		fileIno(20, filesPerDir): "/d1/d20/" + fileName(filesPerDir), fileIno(30, 1): ""}
	inos := []wire.Ino{wire.RootIno, dirIno(11), fileIno(20, 1), fileIno(20, filesPerDir), fileIno(30, 1)}
	s := newSynthetic(t, 30)
	s.keep = func(ino wire.Ino) bool { return ino != fileIno(20, 1) } // the journal has it
	err := Paths(t.Context(), s, syntheticParams, inos, func(ino wire.Ino, path string, err error) {
		if path != want[ino] || errors.Is(err, ErrNoName) != (path == "") {
			t.Errorf("%v: %q, %v", ino, path, err)
		}
		delete(want, ino)
	})
	if err != nil || len(want) > 0 {
		t.Errorf("%v, and no result for %v", err, want)
	}
}

// An old record may show the inode in its dentry, when it has since gone to another rank.
func TestMigratedDirectoryIsLookedForInLinks(t *testing.T) {
	seen := visited{inoSet{}, inoSet{}}
	got := []target{seen.add(7, targetObject), seen.add(7, targetObject|targetLinks), seen.add(7, targetObject|targetLinks)}
	if !slices.Equal(got, []target{targetObject, targetLinks, 0}) {
		t.Errorf("the walk would read %v", got)
	}
}

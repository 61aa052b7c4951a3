package treecopy

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"maps"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

// touch makes files that hold their names.
func touch(t *testing.T, root string, names ...string) {
	t.Helper()
	for _, name := range names {
		must(t, os.MkdirAll(filepath.Dir(root+"/"+name), 0o755), os.WriteFile(root+"/"+name, []byte(name), 0o644))
	}
}

func expectFiles(t *testing.T, root string, want ...string) {
	t.Helper()
	var got []string
	must(t, fs.WalkDir(os.DirFS(root), ".", func(name string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			got = append(got, name)
		}
		return err
	}))
	slices.Sort(want)
	if !slices.Equal(slices.Sorted(slices.Values(got)), want) {
		t.Errorf("%s has %q, want %q", root, got, want)
	}
}

func mustRun(t *testing.T, c *Copy) Totals {
	t.Helper()
	c.Jobs = 4
	if failures, err := attempt(t, c); err != nil {
		t.Fatalf("%v: %q", err, failures)
	}
	return c.Totals()
}

func TestDeleteMakesTheTreesEqual(t *testing.T) {
	src, dst := trees(t)
	outside, _ := trees(t)
	treetest.Fill(t, src)
	mustCopy(t, src, dst)
	touch(t, outside, "private")
	must(t, os.Remove(dst+"/empty"), os.Symlink(outside, dst+"/link"))
	touch(t, dst, "extra", "a/more/deep/file", "empty/now/a/directory")
	must(t, os.Chmod(dst+"/a/more/deep", 0o500))

	if n := mustRun(t, &Copy{Source: src, Destination: dst, Delete: true, Verify: true}).Removed; n != 9 {
		t.Errorf("it has removed %d entries", n)
	}
	treetest.Same(t, src, dst)
	expectFiles(t, outside, "private")
}

func TestVerifyWithDeleteFindsSurplusEntries(t *testing.T) {
	src, dst := trees(t)
	touch(t, src, "a/file")
	touch(t, dst, "a/file", "a/extra", "a/old.o", "gone/deep/file", "stays/kept.o")
	got := map[string]string{}
	c := &Copy{Source: src, Destination: dst, Jobs: 2, Delete: true, Exclude: []string{"*.o"}}
	c.OnFailure = func(path string, err error) {
		if errors.Is(err, errSurplus) {
			got[path] = err.Error()
		}
	}
	r, err := c.begin(t.Context())
	must(t, err)
	defer r.roots.close()
	must(t, (&verifier{run: r}).verifyTree())
	if paths := slices.Sorted(maps.Keys(got)); !slices.Equal(paths, []string{"a/extra", "gone/deep/file"}) {
		t.Errorf("it has reported %q", paths)
	}
}

func TestExcludedEntriesAreNeitherCopiedNorDeleted(t *testing.T) {
	src, dst := trees(t)
	touch(t, src, "a.o", "a.c", "top", "x/top", "x/b.o", "cache/f", "x/cache", "x/y/tmp/f", "tmp/f", "doc/1/2/big", "big")
	touch(t, dst, "old.o", "old.c", "gone/kept.o", "gone/f")
	mustRun(t, &Copy{Source: src, Destination: dst, Delete: true, Verify: true,
		Exclude: []string{"*.o", "/top", "cache/", "y/tmp", "/doc/**/big"}})
	expectFiles(t, dst, "a.c", "x/top", "x/cache", "tmp/f", "big", "old.o", "gone/kept.o")

	for _, pattern := range []string{"", "/", "[", "./a.c"} {
		errtest.Contains(t, (&Copy{Source: src, Destination: dst, Jobs: 1, Exclude: []string{pattern}}).Run(t.Context()), "pattern")
	}
}

func TestAnExclusionThatLeadsNowhereStopsADeletion(t *testing.T) {
	src, dst := trees(t)
	touch(t, src, "new/f")
	touch(t, dst, "groups/lab/f", "run[1]/f")
	must(t, errors.Join(os.Symlink("groups/lab", dst+"/lab"), os.Symlink("/var", dst+"/logs")))
	for pattern, refusal := range map[string]string{
		"/lustre/dst/groups": "matches nothing",
		"/gruops/*":          `there is no "/gruops"`,
		"/lab/f":             "without following links",
		"/lab":               `exclude "/groups/lab" too`,
	} {
		errtest.Contains(t, (&Copy{Source: src, Destination: dst, Jobs: 1, Delete: true, Exclude: []string{pattern}}).Run(t.Context()), refusal)
	}
	mustRun(t, &Copy{Source: src, Destination: dst, Delete: true,
		Exclude: []string{"/lab", "/groups", "/logs", "/new/f", "/lost+found", "/run[1]"}})
	must(t, errors.Join(os.Remove(dst+"/lab"), os.Remove(dst+"/logs")))
	expectFiles(t, dst, "groups/lab/f", "run[1]/f")
}

func TestAnExclusionThatBeginsWithTheSourceStopsADeletion(t *testing.T) {
	src, dst := trees(t)
	touch(t, src, "keep/old", "same/f")
	touch(t, dst, "keep/old", "keep/new", "same/f")
	t.Chdir(src + "/..")
	name := src[strings.LastIndexByte(src, '/')+1:]
	err := (&Copy{Source: name, Destination: dst, Jobs: 1, Delete: true, Exclude: []string{name + "/keep"}}).Run(t.Context())
	errtest.Contains(t, err, `write "/keep"`)
	for _, pattern := range []string{"/same", "/{same,other}", "/**/f"} { // these would only be overwritten
		err = (&Copy{Source: name, Destination: dst, Jobs: 1, Exclude: []string{name + pattern}}).Run(t.Context())
		errtest.Contains(t, err, `but "`+pattern+`" would`)
	}
	err = (&Copy{Source: name, Destination: dst, Jobs: 1, Delete: true, Exclude: []string{"{" + name + "/keep,gone}"}}).Run(t.Context())
	errtest.Contains(t, err, `but "/keep" would`)
	mustRun(t, &Copy{Source: name, Destination: dst, Delete: true, Exclude: []string{name + "/absent", "/keep"}})
}

func TestDryRunListsWhatTheCopyThenDoes(t *testing.T) {
	src, dst := trees(t)
	var lines []string
	dryRun := func() Totals {
		lines = nil
		return mustRun(t, &Copy{Source: src, Destination: dst, Delete: true,
			DryRun: func(c snapdiff.Change) { lines = append(lines, strings.Join(strings.Fields(c.String()), " ")) }})
	}
	expect := func(want ...string) {
		t.Helper()
		slices.Sort(lines)
		if !slices.Equal(lines, want) {
			t.Errorf("got %q, want %q", lines, want)
		}
	}
	touch(t, src, "d/same", "d/mode", "d/data", "turned")
	dryRun()
	expect("added ./", "added d/", "added d/data", "added d/mode", "added d/same", "added turned")
	if _, err := os.Lstat(dst); !errors.Is(err, unix.ENOENT) {
		t.Fatalf("a dry run has made the destination: %v", err)
	}
	mustCopy(t, src, dst)
	must(t, os.Chmod(src+"/d/mode", 0o600), os.WriteFile(src+"/d/data", []byte("other data"), 0), os.Remove(dst+"/turned"))
	touch(t, dst, "turned/file", "extra")
	must(t, os.Chmod(dst, 0o700))
	before := treetest.Describe(t, dst)
	planned := dryRun()
	expect("added turned", "modified ./", "modified d/data", "modified d/mode", "removed extra", "removed turned/", "removed turned/file")
	if !maps.Equal(before, treetest.Describe(t, dst)) {
		t.Error("a dry run has changed the destination")
	}
	if done := mustRun(t, &Copy{Source: src, Destination: dst, Delete: true}); done != planned {
		t.Errorf("it planned %+v, and did %+v", planned, done)
	}
}

func TestASingleFileIsCopied(t *testing.T) {
	src, dst := trees(t)
	touch(t, src, "file", "other")
	touch(t, dst, "old", "dir/file/x")
	must(t, unix.Setxattr(src+"/file", "user.a", []byte("b"), 0), os.Chmod(dst, 0o700))
	for _, target := range []string{dst, dst + "/named", dst + "/old"} {
		mustRun(t, &Copy{Source: src + "/file", Destination: target, Delete: true, Verify: true})
	}
	expectFiles(t, dst, "file", "named", "old", "dir/file/x")
	if data, err := os.ReadFile(dst + "/old"); string(data) != "file" || lstat(t, dst).Mode&0o777 != 0o700 {
		t.Errorf("the copy has %q, %v, and its directory the mode %o", data, err, lstat(t, dst).Mode)
	}
	if failures, _ := attempt(t, &Copy{Source: src + "/file", Destination: dst + "/dir", Jobs: 1, Delete: true}); failures[""] != errIsDirectory.Error() {
		t.Errorf("onto a directory: %q", failures)
	}
}

func TestAHardLinkCarriesNoChangeOutOfTheDestination(t *testing.T) {
	src, dst := trees(t)
	outside, _ := trees(t)
	touch(t, src, "file")
	mustCopy(t, src, dst)
	must(t, os.Link(dst+"/file", outside+"/kept"), os.Link(src+"/file", src+"/../second"), os.Chmod(src+"/file", 0o666))
	mustCopy(t, src, dst)
	if inside, kept := lstat(t, dst+"/file").Mode&0o777, lstat(t, outside+"/kept").Mode&0o777; inside != 0o666 || kept != 0o644 {
		t.Errorf("the modes are %o inside and %o outside", inside, kept)
	}
}

func TestRootFollowsNoLinkOfAUserInItsArguments(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to give a symlink to another user")
	}
	src, dst := trees(t)
	top := filepath.Dir(src)
	touch(t, src, "sub/private")
	must(t, os.Symlink("src", top+"/ours"), os.Symlink("src", top+"/theirs"), os.Lchown(top+"/theirs", 1001, 1001),
		os.Symlink("theirs", top+"/indirect"))
	for _, link := range []string{"/theirs/sub", "/theirs/", "/indirect/sub"} {
		if err := (&Copy{Source: top + link, Destination: dst, Jobs: 1}).Run(t.Context()); !errors.Is(err, nofollow.ErrUsersLink) {
			t.Errorf("%s: %v", link, err)
		}
	}
	mustCopy(t, top+"/ours/sub", dst)
}

func TestSwappingDirectoriesForLinksLeadsNowhere(t *testing.T) {
	src, dst := trees(t)
	outside, _ := trees(t)
	touch(t, outside, "0", "private")
	for i := range 50 {
		touch(t, src, fmt.Sprint("d/", i))
	}
	mustCopy(t, src, dst)
	must(t, os.Symlink(outside, src+"/../link"), os.Symlink(outside, dst+"/../other"))
	before := treetest.Describe(t, outside)
	stop := make(chan struct{})
	var swapper sync.WaitGroup
	swapper.Go(func() {
		for {
			select {
			case <-stop:
				return
			default: // either may be missing for a moment
				_ = unix.Renameat2(unix.AT_FDCWD, src+"/d", unix.AT_FDCWD, src+"/../link", unix.RENAME_EXCHANGE)
				_ = unix.Renameat2(unix.AT_FDCWD, dst+"/d", unix.AT_FDCWD, dst+"/../other", unix.RENAME_EXCHANGE)
			}
		}
	})
	for range 100 {
		if _, err := attempt(t, &Copy{Source: src, Destination: dst, Jobs: 4, Delete: true}); err != nil && !errors.Is(err, ErrIncomplete) {
			t.Error(err)
		}
	}
	close(stop)
	swapper.Wait()
	leaked, err := filepath.Glob(filepath.Dir(dst) + "/*/*/private")
	leaked = slices.DeleteFunc(leaked, func(name string) bool { return lstat(t, filepath.Dir(name)).Mode&unix.S_IFMT == unix.S_IFLNK })
	if err != nil || len(leaked) > 0 || !maps.Equal(before, treetest.Describe(t, outside)) {
		t.Errorf("it has copied %q, or changed %s: %v", leaked, outside, err)
	}
}

func TestAFullPathSetFoldsOnlyTheCrowdedDirectory(t *testing.T) {
	var s PathSet
	s.Add("", false)
	s.Add("quiet/\xff\n", true)
	s.Add("quiet/dir", false)
	for i := range 200_000 {
		s.Add(fmt.Sprint("busy/work/", i), true)
	}
	want := []string{".", "busy/work/", "quiet/dir", "quiet/\xff\n/"}
	if got := DecodePaths(s.Encode(1000)).Paths(); !slices.Equal(got, want) {
		t.Errorf("got %.20q, want %q", got, want)
	}
	for i := range 1000 {
		s.Add(fmt.Sprint(i), true)
	}
	if text := s.Encode(1000); !s.IsEverything() || !DecodePaths(text).IsEverything() {
		t.Errorf("got %.80q", text)
	}
}

func TestNamesThatBecomeSeparateFilesAreSeparatedInTheCopy(t *testing.T) {
	src, dst := trees(t)
	must(t, os.WriteFile(src+"/a", []byte("data"), 0o644), os.Link(src+"/a", src+"/b"))
	mustCopy(t, src, dst)
	// Each name keeps its content, its times and its number of links.
	rewrite(t, src+"/b", func() error { return errors.Join(os.Remove(src+"/b"), os.WriteFile(src+"/b", []byte("data"), 0o644)) })
	must(t, os.Link(src+"/a", src+"/../a"), os.Link(src+"/b", src+"/../b"))
	mustCopy(t, src, dst)
	if lstat(t, dst+"/a").Ino == lstat(t, dst+"/b").Ino {
		t.Error("they are still one file")
	}
}

package treecopy

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"

	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

var must = treetest.Must

// trees returns an empty source and the name of a destination.
func trees(t *testing.T) (src, dst string) {
	// Each copy ends with a syncfs, which on a disk waits for the writes of all other tests.
	top, err := os.MkdirTemp("/dev/shm", "treecopy")
	if err == nil && unix.Setxattr(top, "user.probe", nil, 0) != nil {
		must(t, os.Remove(top))
		err = unix.EOPNOTSUPP // before Linux 6.6
	}
	if err != nil {
		top = t.TempDir()
	}
	t.Cleanup(func() { must(t, exec.Command("chmod", "-R", "u+rwX", top).Run(), os.RemoveAll(top)) })
	must(t, os.Mkdir(top+"/src", 0o751))
	return top + "/src", top + "/dst"
}

func attempt(t *testing.T, c *Copy) (failures map[string]string, err error) {
	failures = map[string]string{}
	c.OnFailure = func(path string, err error) { failures[path] += err.Error() }
	return failures, c.Run(t.Context())
}

func mustCopy(t *testing.T, src, dst string) Totals {
	t.Helper()
	c := &Copy{Source: src, Destination: dst, Jobs: 8, Verify: true}
	if failures, err := attempt(t, c); err != nil {
		t.Fatalf("%v: %q", err, failures)
	}
	return c.Totals()
}

func lstat(t *testing.T, path string) (st unix.Stat_t) {
	t.Helper()
	must(t, unix.Lstat(path, &st))
	return st
}

// rewrite changes a file's content and keeps its times.
func rewrite(t *testing.T, path string, change func() error) {
	st := lstat(t, path)
	must(t, change(), unix.UtimesNano(path, []unix.Timespec{st.Atim, st.Mtim}))
}

func TestEverythingIsKept(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	// Nothing may inherit this.
	must(t, unix.Setxattr(filepath.Dir(dst), defaultACL, treetest.ACL(9), 0))
	atime := lstat(t, src+"/a/b/long").Atim
	first := mustCopy(t, src, dst)
	if a, b := lstat(t, src+"/a/b/long").Atim, lstat(t, dst+"/a/b/long").Atim; a != atime || b != atime {
		t.Errorf("atime %v became %v in the source and %v in the copy", atime, a, b)
	}
	treetest.Same(t, src, dst)
	names := uint64(len(treetest.Describe(t, src)))
	if first.Dirs != 5 || first.Links != 3 || first.Files != names-8 || first.Verified != names || first.Bytes > 3<<20 {
		t.Errorf("%d names gave %+v", names, first)
	}
	ctime := lstat(t, dst+"/setid").Ctim
	if got, want := mustCopy(t, src, dst), (Totals{Dirs: 5, Unchanged: names - 5, Verified: names}); got != want {
		t.Errorf("the second run did %+v, want %+v", got, want)
	}
	if lstat(t, dst+"/setid").Ctim != ctime {
		t.Error("the second run changed a file")
	}
}

func TestAnotherUserThanRootCanCopy(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root to become another user; without root, the other tests show the same")
	}
	cmd := exec.Command("/proc/self/exe", "-test.run", "TestEverythingIsKept|TestLaterChanges|TestUnreadable")
	cmd.Dir, cmd.Env = "/", append(os.Environ(), "TMPDIR=/tmp")
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: 65534, Gid: 65534}}
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestUnreadableEntriesFailAlone(t *testing.T) {
	if os.Geteuid() == 0 {
		t.Skip("root reads everything")
	}
	src, dst := trees(t)
	must(t, os.WriteFile(src+"/secret", nil, 0), os.Mkdir(src+"/closed", 0), os.WriteFile(src+"/open", nil, 0o644))
	c := &Copy{Source: src, Destination: dst, Jobs: 1}
	failures, err := attempt(t, c)
	errtest.Contains(t, err, "2 failures")
	const denied = "source: open: permission denied"
	if !maps.Equal(failures, map[string]string{"secret": denied, "closed": denied}) || c.Totals().Files != 1 {
		t.Errorf("%q, %+v", failures, c.Totals())
	}
}

func TestSetIDBitsAreNotGivenToAnotherOwner(t *testing.T) {
	want := attributes{node: &node{Stat_t: unix.Stat_t{Mode: unix.S_IFREG | 0o6755, Uid: 1, Gid: 2}}}
	for owner, perm := range map[[2]uint32]uint32{{1, 2}: 0o6755, {0, 2}: 0o2755, {1, 0}: 0o4755} {
		if got := want.permFor(&node{Stat_t: unix.Stat_t{Uid: owner[0], Gid: owner[1]}}); got != perm {
			t.Errorf("owner %v gets mode %o, want %o", owner, got, perm)
		}
	}
}

func TestWhatAKilledRunLeavesIsCompleted(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	must(t, os.WriteFile(src+"/large", nil, 0o644), os.Truncate(src+"/large", largeBytes), os.Link(src+"/large", src+"/large2"))
	mustCopy(t, src, dst)
	rewrite(t, dst+"/a/b/long", func() error { return os.Truncate(dst+"/a/b/long", 1<<20) })
	must(t, os.Remove(dst+"/large"), os.Remove(dst+"/large2"),
		os.WriteFile(dst+"/"+temporaryFor("large"), []byte("part"), 0o600),
		os.WriteFile(dst+"/"+temporaryFor("large2"), []byte("part"), 0o600),
		os.WriteFile(dst+"/shared/plain", []byte("???"), 0), // the right size, but not the time
		os.Remove(dst+"/a/b/second"), os.Remove(dst+"/a/small"),
		os.Lchown(dst+"/symlink", os.Geteuid(), os.Getegid()), os.Chmod(dst+"/a", 0o700),
		unix.Removexattr(dst+"/shared", defaultACL))
	mustCopy(t, src, dst)
	treetest.Same(t, src, dst)
}

func TestAFileHasItsSizeOnlyWhenItIsComplete(t *testing.T) {
	src, dst := trees(t)
	must(t, os.WriteFile(src+"/f", bytes.Repeat([]byte{1}, 2*chunkBytes), 0o644), os.Truncate(src+"/f", 4*chunkBytes))
	from, err := nofollow.OpenAt(unix.AT_FDCWD, src+"/f", unix.O_RDONLY, 0)
	must(t, err)
	defer from.Close()
	to, err := nofollow.OpenAt(unix.AT_FDCWD, dst, unix.O_WRONLY|unix.O_CREAT, 0o644)
	must(t, err)
	defer to.Close()
	must(t, os.WriteFile(src+"/f", bytes.Repeat([]byte{1}, chunkBytes), 0o644))
	c := &copier{run: &run{Copy: &Copy{}, ctx: t.Context()}}
	if err := c.copyData(&job{}, from, to); !errors.Is(err, errChanged) || lstat(t, dst).Size != chunkBytes {
		t.Errorf("a source that shrank gave %v and %d bytes", err, lstat(t, dst).Size)
	}
}

func TestLaterChangesAreCopied(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	mustCopy(t, src, dst)
	rewrite(t, src+"/shared/third", func() error { // the same content in a file of its own
		data, err := os.ReadFile(src + "/shared/third")
		return errors.Join(err, os.Remove(src+"/shared/third"), os.WriteFile(src+"/shared/third", data, 0o644))
	})
	must(t, os.Chmod(src+"/readonly", 0o755), os.WriteFile(src+"/readonly/new", nil, 0o400), os.Chmod(src+"/readonly", 0o555),
		os.Chmod(src+"/readonly/file", 0o644), unix.Removexattr(src+"/readonly/file", "user.long"), os.Chmod(src+"/readonly/file", 0o444),
		unix.Setxattr(src+"/shared/acl", accessACL, treetest.ACL(70), 0),
		os.WriteFile(src+"/shared/new", nil, 0o644), unix.Removexattr(src+"/shared/new", accessACL),
		os.Remove(src+"/symlink"), os.Symlink("elsewhere", src+"/symlink"),
		os.Remove(src+"/empty"), os.Mkdir(src+"/empty", 0o755),
		os.WriteFile(src+"/sparse", []byte("dense"), 0), os.WriteFile(src+"/"+temporaryFor("sparse"), []byte("mine"), 0o644))
	mustCopy(t, src, dst)
	treetest.Same(t, src, dst)
}

func TestLinksInTheDestinationAreNotFollowed(t *testing.T) {
	src, dst := trees(t)
	outside, _ := trees(t)
	treetest.Fill(t, src)
	must(t, os.Mkdir(dst, 0o755), os.WriteFile(outside+"/victim", []byte("mine"), 0o600),
		os.Symlink(outside, dst+"/a"), os.Symlink(outside+"/victim", dst+"/setid"), os.Symlink(outside+"/new", dst+"/fifo"),
		os.Symlink(outside+"/victim", dst+"/"+temporaryFor("setid")), os.Link(outside+"/victim", dst+"/sparse"))
	before := treetest.Describe(t, outside)
	mustCopy(t, src, dst)
	treetest.Same(t, src, dst)
	treetest.Equal(t, treetest.Describe(t, outside), before)
}

func TestBadRootsAreRefusedAndNothingIsCreated(t *testing.T) {
	src, dst := trees(t)
	top := filepath.Dir(src)
	must(t, os.Mkdir(src+"/sub", 0o755), os.Symlink("src/sub", top+"/link"), os.WriteFile(top+"/file", nil, 0o644))
	before := treetest.Describe(t, top)
	for _, c := range [][3]string{
		{src, src, "is the source"}, {src, src + "/sub", "inside it"}, {src, src + "/sub/new/", "inside it"},
		{src, top + "/link/new", "inside it"}, {src + "/sub", src, "inside the destination"},
		{top + "/link", dst, "symbolic link"}, {src, top + "/link", "symbolic link"},
		{top + "/file", dst + "/", "no such file"}, {src, top + "/file", "not a directory"},
		{top + "/missing", dst, "no such file"}, {src, dst + "/x/y", "the parent of"}, {src, "", "no such file"},
	} {
		errtest.Contains(t, (&Copy{Source: c[0], Destination: c[1], Jobs: 1}).Run(t.Context()), c[2])
	}
	errtest.Contains(t, (&Copy{Source: src, Destination: dst}).Run(t.Context()), "jobs")
	errtest.Contains(t, (&Copy{Source: src, Destination: dst, Jobs: 1, SkipXattrs: []string{"["}}).Run(t.Context()), "pattern")
	treetest.Equal(t, treetest.Describe(t, top), before)
}

func TestPathsMayExceedPathMax(t *testing.T) {
	src, dst := trees(t)
	deep := strings.Repeat(strings.Repeat("n", 200)+"/", 50)
	from, err := os.OpenRoot(src)
	must(t, err)
	must(t, from.MkdirAll("x/"+deep, 0o755), from.MkdirAll("y/"+deep, 0o755),
		from.WriteFile("x/"+deep+"f", []byte("deep"), 0o644), from.Link("x/"+deep+"f", "y/"+deep+"g"), from.Close())
	mustCopy(t, src, dst)
	to, err := os.OpenRoot(dst)
	must(t, err)
	f, fErr := to.Stat("x/" + deep + "f")
	g, gErr := to.Stat("y/" + deep + "g")
	data, err := to.ReadFile("y/" + deep + "g")
	must(t, fErr, gErr, err, to.Close())
	if !os.SameFile(f, g) || string(data) != "deep" {
		t.Errorf("linked: %v, data %q", os.SameFile(f, g), data)
	}
}

func TestVerifyFindsDamagedData(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	mustCopy(t, src, dst)
	for name, offset := range map[string]int64{"a/b/long": 2<<20 + 4, "sparse": 4 << 20} { // the second is in a hole
		rewrite(t, dst+"/"+name, func() error {
			f, err := os.OpenFile(dst+"/"+name, os.O_WRONLY, 0)
			must(t, err)
			_, err = f.WriteAt([]byte{0xee}, offset)
			return errors.Join(err, f.Close())
		})
	}
	failures, err := attempt(t, &Copy{Source: src, Destination: dst, Jobs: 2, Verify: true})
	errtest.Contains(t, err, "2 failures")
	if !strings.Contains(failures["a/b/long"], "its data") || !strings.Contains(failures["sparse"], "its data") {
		t.Errorf("%q", failures)
	}
}

func TestVerifyFindsOtherDifferences(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	mustCopy(t, src, dst)
	must(t, os.Chmod(dst+"/empty", 0o600), unix.Removexattr(dst+"/a", "user.empty"), os.Remove(dst+"/hole"),
		os.Remove(dst+"/symlink"), os.Symlink("x", dst+"/symlink"), os.Truncate(dst+"/sparse", 1))
	roots, err := openRoots(&Copy{Source: src, Destination: dst})
	must(t, err)
	defer roots.close()
	got := map[string]string{}
	c := &Copy{Jobs: 2, OnFailure: func(path string, err error) { got[path] = err.Error() }}
	must(t, (&verifier{run: &run{Copy: c, ctx: t.Context(), roots: roots}}).verifyTree())
	want := map[string]string{"": "time", "empty": "mode", "a": "user.empty", "hole": "no such file", "symlink": "target", "sparse": "size"}
	for path, text := range want {
		if !strings.Contains(got[path], text) || len(got) != len(want) {
			t.Fatalf("got %q, want %q", got, want)
		}
	}
}

func TestSkippedXattrsAreLeftAlone(t *testing.T) {
	src, dst := trees(t)
	must(t, os.Mkdir(dst, 0o755), unix.Setxattr(dst, "user.skip.theirs", nil, 0),
		unix.Setxattr(src, "user.skip.ours", nil, 0), unix.Setxattr(src, "user.keep", nil, 0))
	must(t, (&Copy{Source: src, Destination: dst, Jobs: 1, Verify: true, SkipXattrs: []string{"user.skip.*"}}).Run(t.Context()))
	if got := treetest.Describe(t, dst)["."].Xattrs; got != "user.keep= user.skip.theirs= " {
		t.Error(got)
	}
}

func TestFailuresArePrintedSafelyAndTheCopyGoesOn(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	must(t, os.MkdirAll(dst+"/"+treetest.OddName+"/precious", 0o755))
	want := failure{src + `/odd\n\x1b[31m\xff`, errIsDirectory.Error()}
	var out, progress bytes.Buffer
	p := Printer{Out: &out, Progress: func(a ...any) { fmt.Fprintln(&progress, a...) }, Quiet: true}
	errtest.Contains(t, p.Run(t.Context(), &Copy{Source: src, Destination: dst, Jobs: 4}), "incomplete")
	if progress.String() != want.Path+": "+want.Error+"\n" || !strings.HasPrefix(out.String(), "incomplete: copied") {
		t.Errorf("%q, %q", &progress, &out)
	}
	out.Reset()
	p.JSON = true
	errtest.Contains(t, p.Run(t.Context(), &Copy{Source: src, Destination: dst, Jobs: 4}), "incomplete")
	var got failure
	var summary Summary
	lines := json.NewDecoder(&out)
	must(t, lines.Decode(&got), lines.Decode(&summary))
	if got != want || summary.Complete || summary.Failures != 1 || summary.Files != 0 || summary.Unchanged == 0 {
		t.Errorf("%q, %+v", got, summary.Totals)
	}
	lstat(t, dst+"/"+treetest.OddName+"/precious")
}

func TestACancelledCopyStops(t *testing.T) {
	src, dst := trees(t)
	for i := range 20 {
		must(t, os.WriteFile(fmt.Sprint(src, "/", i), nil, 0o644), os.MkdirAll(fmt.Sprint(dst, "/", i), 0o755))
	}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	c := &Copy{Source: src, Destination: dst, Jobs: 1, OnFailure: func(string, error) { cancel() }}
	if err := c.Run(ctx); !errors.Is(err, context.Canceled) || c.Totals().Failures != 1 {
		t.Errorf("%v, %+v", err, c.Totals())
	}
}

func TestNoDescriptorStaysOpen(t *testing.T) {
	src, dst := trees(t)
	treetest.Fill(t, src)
	mustCopy(t, src, dst)
	mustCopy(t, src, dst)
	fds, err := fs.Glob(os.DirFS("/proc/self/fd"), "*")
	must(t, err)
	for _, fd := range fds {
		if target, err := os.Readlink("/proc/self/fd/" + fd); err == nil && strings.HasPrefix(target, filepath.Dir(src)) {
			t.Error(target)
		}
	}
}

func TestZeroBlocksBecomeHoles(t *testing.T) {
	for pattern, want := range map[string]string{"0110x": "[1+8192 4+1]", "00": "[]", "10": "[0+4096]", "011": "[1+8192]"} {
		var data []byte
		for _, block := range pattern {
			data = append(data, map[rune][]byte{'0': make([]byte, blockBytes), '1': {blockBytes - 1: 1}, 'x': {1}}[block]...)
		}
		var writes []string
		must(t, writeNonzero(data, 0, func(data []byte, offset int64) error {
			writes = append(writes, fmt.Sprint(offset/blockBytes, "+", len(data)))
			return nil
		}))
		if got := fmt.Sprint(writes); got != want {
			t.Errorf("%s: wrote %s, want %s", pattern, got, want)
		}
	}
}

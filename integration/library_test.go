package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"os"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"testing/fstest"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/capstanfs"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func connectLibrary(t *testing.T, o capstanfs.Options) *capstanfs.FS {
	t.Helper()
	fsys, err := capstanfs.Connect(t.Context(), o)
	must(t, err)
	t.Cleanup(func() {
		if err := fsys.Close(context.Background()); !errors.Is(err, fs.ErrClosed) {
			must(t, err)
		}
	})
	return fsys
}

func expectError(t *testing.T, what string, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("%s: %v, want %v", what, err, want)
	}
}

func TestLibraryBesideMount(t *testing.T) {
	c := harness.Up(t, harness.Secure())
	mnt, fsys := c.Mount(), connectLibrary(t, capstanfs.Options{Conf: c.Conf()})
	t.Run("io/fs", func(t *testing.T) {
		shellIn(t, mnt, "", "mkdir -p tree/a/empty; seq 3000 > tree/a/f; : > tree/g; ln -s a/f tree/link")
		must(t, fstest.TestFS(fsys.DirFS("tree"), "a/f", "a/empty", "g", "link"))
	})
	t.Run("coherence", func(t *testing.T) { checkLibraryCoherence(t, fsys, mnt) })
	t.Run("concurrency", func(t *testing.T) { checkLibraryConcurrency(t, fsys, mnt) })
	t.Run("keys", func(t *testing.T) { checkLibraryKeys(t, c, mnt) })
	t.Run("references", func(t *testing.T) {
		// Caps outlive the removal of inodes that are still referenced.
		other := connectLibrary(t, capstanfs.Options{Conf: c.Conf()})
		for i := range 50 {
			dir := fmt.Sprint("refs/", i)
			must(t, errors.Join(other.MkdirAll(dir, 0o755), other.WriteFile(dir+"/f", nil, 0o644),
				other.Link(dir+"/f", dir+"/g"), other.Symlink("f", dir+"/l"), other.Chmod(dir+"/l", 0o600)))
			expectError(t, "a failed walk", other.Mkdir(dir+"/l/x", 0), syscall.ENOTDIR)
		}
		must(t, other.Sync(t.Context())) // the rank counts only the files that it has heard of
		before := totalCaps(t, c)
		must(t, other.RemoveAll("refs"))
		testkit.Await(t, "the caps of removed files are released", func() bool { return totalCaps(t, c) <= before-150 })
	})
	t.Run("close", func(t *testing.T) {
		f, err := fsys.Create("unclosed")
		must(t, err)
		_, err = f.WriteString("buffered")
		must(t, errors.Join(err, fsys.Close(t.Context())))
		shellIn(t, mnt, "", "grep -q buffered unclosed")
		_, err = f.WriteString("late")
		expectError(t, "write", err, fs.ErrClosed)
		expectError(t, "mkdir", fsys.Mkdir("late", 0o755), fs.ErrClosed)
	})
}

func totalCaps(t *testing.T, c *harness.Cluster) (n int) {
	for line := range strings.Lines(c.Must("sessions", "--json")) {
		if _, count, found := strings.Cut(line, `"caps":`); found {
			var caps int
			_, err := fmt.Sscanf(count, "%d", &caps)
			must(t, err)
			n += caps
		}
	}
	return n
}

// Both sides keep the file open, and overwrite and extend it in turn.
func checkLibraryCoherence(t *testing.T, fsys *capstanfs.FS, mnt string) {
	ours, err := fsys.Create("both")
	must(t, err)
	reader, err := fsys.Open("both")
	must(t, err)
	theirs, err := os.OpenFile(mnt+"/both", os.O_RDWR, 0)
	must(t, err)
	writers, readers := [2]io.WriterAt{ours, theirs}, [2]io.ReaderAt{theirs, reader}
	for turn := range 8 {
		data, got := make([]byte, 1+turn*400_000), make([]byte, 3<<20)
		_, err := io.ReadFull(rand.NewChaCha8([32]byte{byte(turn)}), data)
		must(t, err)
		_, err = writers[turn%2].WriteAt(data, 0)
		must(t, err)
		if n, err := readers[turn%2].ReadAt(got, 0); !errors.Is(err, io.EOF) || !bytes.Equal(got[:n], data) {
			t.Fatalf("turn %d: read %d bytes (%v) that differ from the %d written", turn, n, err, len(data))
		}
	}
	must(t, errors.Join(ours.Close(), theirs.Close(), os.Remove(mnt+"/both")))
	_, err = fsys.Stat("both")
	expectError(t, "stat after the mount's unlink", err, fs.ErrNotExist)
	_, err = reader.Read(make([]byte, 1))
	must(t, errors.Join(err, reader.Close()))
}

func checkLibraryConcurrency(t *testing.T, fsys *capstanfs.FS, mnt string) {
	const writers, records = 8, 20
	shared, err := fsys.Create("shared")
	must(t, err)
	var group errgroup.Group
	for i := range writers {
		group.Go(func() error {
			log, err := fsys.OpenFile("log", os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
			for n := 0; n < records && err == nil; n++ {
				_, logErr := fmt.Fprintln(log, i)
				_, sharedErr := fmt.Fprintln(shared, i)
				err = errors.Join(logErr, sharedErr, fsys.MkdirAll(fmt.Sprint("race/", n), 0o755))
			}
			return errors.Join(err, log.Close())
		})
	}
	shellIn(t, mnt, "", "for i in 1 2 3 4 5; do echo m >> log; done")
	must(t, errors.Join(group.Wait(), shared.Close()))
	shellIn(t, mnt, "", fmt.Sprintf("test $(grep -cx . log) = %d; test $(grep -cx . shared) = %d", writers*records+5, writers*records))
}

func checkLibraryKeys(t *testing.T, c *harness.Cluster, mnt string) {
	shellIn(t, mnt, "", "mkdir -p home/a; echo mine > home/a/f; echo secret > home/f; ln -s /../f home/a/link")
	key := createKey(c, "tenant", "--path", "/home/a")
	if got, err := connectLibrary(t, capstanfs.Options{Conf: key}).ReadFile("../link"); string(got) != "mine\n" {
		t.Errorf("with a key for a path: %q, %v", got, err)
	}
	if _, err := capstanfs.Connect(t.Context(), capstanfs.Options{Conf: key, Root: "/home"}); err == nil {
		t.Error("connected outside the key's path")
	}
	_, err := capstanfs.Connect(t.Context(), capstanfs.Options{Conf: c.Conf(), Root: "/missing"})
	expectError(t, "a missing root", err, fs.ErrNotExist)
	for flag, want := range map[string]error{"ro": syscall.EROFS, "root-squash": fs.ErrPermission} {
		fsys := connectLibrary(t, capstanfs.Options{Conf: createKey(c, flag, "--"+flag)})
		_, err := fsys.ReadFile("home/f")
		must(t, err)
		expectError(t, flag, fsys.WriteFile("home/f", nil, 0), want)
	}
}

func TestLibraryReportsALossOnce(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--dirty-expire", "1m"))
	fsys := connectLibrary(t, capstanfs.Options{Conf: c.Conf()})
	data := make([]byte, 1<<16)
	must(t, errors.Join(fsys.WriteFile("original", data, 0o644), fsys.Sync(t.Context()), fsys.WriteFile("copy", data, 0o644)))
	c.Must("blocklist", "add", regexp.MustCompile(`client\.\S+`).FindString(c.Must("sessions")))
	testkit.Await(t, "the loss", func() bool { info, err := fsys.Stat("copy"); return err != nil || info.Size() == 0 })
	expectError(t, "a deletion before the report", fsys.Remove("original"), syscall.EIO)
	expectError(t, "the first sync", fsys.Sync(t.Context()), syscall.EIO)
	must(t, errors.Join(fsys.WriteFile("copy", data, 0o644), fsys.Sync(t.Context()), fsys.Remove("original")))
}

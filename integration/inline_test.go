package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func smallContents(i int) []byte { return bytes.Repeat([]byte{byte('a' + i%26)}, 4096-i%4096) }

// mountCounter returns the sum of a mount's samples whose name and labels contain all parts.
func mountCounter(t *testing.T, c *harness.Cluster, mnt string, parts ...string) (sum int) {
	t.Helper()
	for line := range strings.Lines(c.Must("metrics", mnt)) {
		matches := !strings.HasPrefix(line, "#")
		for _, part := range parts {
			matches = matches && strings.Contains(line, part)
		}
		if matches {
			var n float64
			_, err := fmt.Sscan(line[strings.LastIndexByte(line, ' '):], &n)
			must(t, err)
			sum += int(n)
		}
	}
	return sum
}

func writeSynced(path string, data []byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o644)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return errors.Join(err, f.Sync(), f.Close())
}

// awaitInline returns once the ranks have heard from the monitors that files may be inline.
func awaitInline(t *testing.T, c *harness.Cluster, mnt string) {
	t.Helper()
	probe := filepath.Join(mnt, "probe")
	testkit.Await(t, "small files are inline", func() bool {
		before := mountCounter(t, c, mnt, "objecter_ops_total")
		must(t, errors.Join(writeSynced(probe, []byte("x")), os.Remove(probe)))
		return mountCounter(t, c, mnt, "objecter_ops_total") == before
	})
}

func wantContents(t *testing.T, path string, want []byte) {
	t.Helper()
	if got, err := os.ReadFile(path); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s: %d bytes %.20q, %v; want %d bytes %.20q", path, len(got), got, err, len(want), want)
	}
}

func TestInlineFilesNeedNoObjectsAndSurviveACrash(t *testing.T) {
	c := harness.Up(t)
	a := c.Mount("--dirty-expire", "1m") // write-back before the fsync would create an object
	awaitInline(t, c, a)
	const files = 300
	before := mountCounter(t, c, a, "objecter_ops_total")
	for i := range files {
		must(t, writeSynced(filepath.Join(a, fmt.Sprint(i)), smallContents(i)))
	}
	if n := mountCounter(t, c, a, "objecter_ops_total") - before; n != 0 {
		t.Errorf("the writer sent %d object operations", n)
	}
	c.Unmount(a)
	c.Kill("mds.a")
	c.Start()
	b := c.Mount()
	for i := range files {
		wantContents(t, filepath.Join(b, fmt.Sprint(i)), smallContents(i))
	}
	if n := mountCounter(t, c, b, "objecter_ops_total"); n != 0 {
		t.Errorf("the reader sent %d object operations", n)
	}
	if n := mountCounter(t, c, b, "mount_wait_duration_seconds_count", `for="request"`); n == 0 || n > files {
		t.Errorf("the reader waited for %d requests, want some but fewer than one for each file", n)
	}
}

func changeThroughMapping(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return err
	}
	data, err := unix.Mmap(int(f.Fd()), 0, 100, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return errors.Join(err, f.Close())
	}
	copy(data[10:], "mapped")
	return errors.Join(unix.Msync(data, unix.MS_SYNC), unix.Munmap(data), f.Close())
}

func withOpenFile(flags int, use func(*os.File) error) func(string) error {
	return func(path string) error {
		f, err := os.OpenFile(path, flags, 0)
		if err != nil {
			return err
		}
		return errors.Join(use(f), f.Close())
	}
}

// Each change is made by the creator and by another host, while a third descriptor stays open.
func TestInlineFilesChangeLikeLocalOnes(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "2"))
	a, b, local := c.Mount(), c.Mount(), t.TempDir()
	awaitInline(t, c, a)
	must(t, setPin(mkdir(t, filepath.Join(a, "far")), "1"))
	mkdir(t, filepath.Join(local, "far"))
	write := func(off int64) func(*os.File) error {
		return func(f *os.File) error { _, err := f.WriteAt([]byte("new"), off); return err }
	}
	far := func(p string) string { return filepath.Join(filepath.Dir(p), "far", filepath.Base(p)) }
	for name, change := range map[string]func(string) error{
		"overwrite": withOpenFile(os.O_WRONLY, write(5)),
		"hole":      withOpenFile(os.O_RDWR, write(9000)),
		"append":    withOpenFile(os.O_WRONLY|os.O_APPEND, func(f *os.File) error { _, err := f.WriteString("end"); return err }),
		"replace":   withOpenFile(os.O_WRONLY|os.O_TRUNC, write(2)),
		"punch": withOpenFile(os.O_WRONLY, func(f *os.File) error {
			return unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 10, 20)
		}),
		"shrink": func(p string) error { return errors.Join(os.Truncate(p, 7), os.Truncate(p, 50)) },
		"empty":  func(p string) error { return errors.Join(os.Truncate(p, 0), os.Truncate(p, 50)) },
		"grow":   func(p string) error { return os.Truncate(p, 10_000) },
		"mmap":   changeThroughMapping,
		"travel": func(p string) error { return errors.Join(os.Rename(p, far(p)), os.Link(far(p), p)) },
		"copy": withOpenFile(os.O_RDONLY, func(from *os.File) error {
			if end, err := from.Seek(0, unix.SEEK_HOLE); err != nil || end != int64(len(smallContents(1))) {
				return fmt.Errorf("the first hole is at %d: %w", end, err)
			}
			to, err := os.Create(from.Name() + ".copy")
			if err != nil {
				return err
			}
			_, err = unix.CopyFileRange(int(from.Fd()), new(int64), int(to.Fd()), nil, 1<<20, 0)
			return errors.Join(err, to.Close(), os.Rename(to.Name(), from.Name()))
		}),
	} {
		for i, changer := range []string{a, b} {
			file := fmt.Sprint(name, i)
			var held []*os.File
			for _, dirs := range [][3]string{{a, changer, []string{b, a}[i]}, {local, local, local}} {
				must(t, writeSynced(filepath.Join(dirs[0], file), smallContents(1)))
				f, err := os.Open(filepath.Join(dirs[2], file))
				must(t, err)
				wantContents(t, f.Name(), smallContents(1))
				must(t, change(filepath.Join(dirs[1], file)))
				held = append(held, f)
			}
			got, err := io.ReadAll(held[0])
			want, localErr := io.ReadAll(held[1])
			must(t, errors.Join(err, localErr, held[0].Close(), held[1].Close()))
			if !bytes.Equal(got, want) {
				t.Errorf("%s: an open descriptor reads %.30q, want %.30q", file, got, want)
			}
			want, err = os.ReadFile(filepath.Join(local, file))
			must(t, err)
			wantContents(t, filepath.Join(a, file), want)
			wantContents(t, filepath.Join(b, file), want)
		}
	}
}

func TestInlineFileIsWrittenAgainAfterFsync(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount()
	awaitInline(t, c, a)
	f, err := os.OpenFile(filepath.Join(a, "log"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	must(t, err)
	var want []byte
	for i := range 3 {
		line := fmt.Appendln(nil, "line", i)
		_, err := f.Write(line)
		must(t, errors.Join(err, f.Sync()))
		want = append(want, line...)
		wantContents(t, filepath.Join(b, "log"), want)
	}
	must(t, f.Close())
}

func TestReleasedMountReadsInlineFiles(t *testing.T) {
	c := harness.Up(t, harness.OpenFor("0.1.0"))
	a := c.Mount()
	awaitInline(t, c, a)
	must(t, writeSynced(filepath.Join(a, "f"), smallContents(0)))
	c.UseBinary(harness.ReleaseBinary(t))
	old := c.Mount()
	wantContents(t, filepath.Join(old, "f"), smallContents(0))
	c.Unmount(old)
	c.UseBinary(harness.Binary(t))
}

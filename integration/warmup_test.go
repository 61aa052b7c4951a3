package integration

import (
	"bytes"
	"encoding/json"
	"os"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/base/warmup"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestWarmupFillsThePageCache(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount()
	const size = 3 << 20
	must(t, os.WriteFile(mkdir(t, a+"/d")+"/f", bytes.Repeat([]byte{1}, size), 0o644))
	must(t, os.WriteFile(a+"/hole", nil, 0o644))
	must(t, os.Truncate(a+"/hole", 1<<40))
	must(t, os.Symlink(".", a+"/loop"))
	must(t, unix.Mkfifo(a+"/fifo", 0o644))
	c.Unmount(a)
	warm := func(want uint64, args ...string) {
		t.Helper()
		out := []byte(c.Must(append([]string{"warmup", "--json", b}, args...)...))
		var got warmup.Totals
		must(t, json.Unmarshal(out[bytes.IndexByte(out, '{'):], &got))
		cached := cachedBytes(t, b+"/d/f", size)
		if got != (warmup.Totals{Dirs: 2, Files: 2, Bytes: want}) || cached != want {
			t.Errorf("warmup %v: %+v with %d bytes cached, want %d", args, got, cached, want)
		}
	}
	warm(0, "--metadata", "--jobs=1")
	warm(size)
	for _, args := range [][]string{{b + "/missing"}, {t.TempDir()}, {b, "--jobs=0"}} {
		if out, err := c.Run(append([]string{"warmup"}, args...)...); err == nil {
			t.Errorf("warmup %v succeeded: %s", args, out)
		}
	}
}

func TestWarmupSaysWhatTheDiskCacheHas(t *testing.T) {
	c := harness.Up(t)
	cache := c.CacheDir()
	a := c.Mount()
	awaitInline(t, c, a)
	sh(t, a, `mkdir fits large; head -c 9000001 /dev/urandom >fits/f; head -c 5000 /dev/urandom >fits/g; echo inline >fits/h
		head -c 48M /dev/urandom >large/f; mkdir fits/.snap/s`)
	c.Unmount(a)
	mnt := c.Mount("-o", "cache_dir="+cache+",cache_size=32MiB")
	warm := func(mnt, dir string) (warmup.Disk, error) {
		t.Helper()
		out, err := c.Run("warmup", "--json", mnt+"/"+dir)
		var got struct {
			Disk warmup.Disk `json:"disk_cache"`
		}
		must(t, json.NewDecoder(strings.NewReader(out[max(0, strings.IndexByte(out, '{')):])).Decode(&got))
		return got.Disk, err
	}
	wantWhole := func(dir, when string) {
		t.Helper()
		testkit.Await(t, "a complete warmup "+when, func() bool {
			got, err := warm(mnt, dir)
			if (err == nil) != (got.Missing == 0) {
				t.Fatalf("%s: %+v, %v", when, got, err)
			}
			return got == warmup.Disk{Stored: 9005001, Inline: 7}
		})
	}
	wantWhole("fits", "at first")
	sh(t, cache, "mv capstan-* gone")
	wantWhole("fits", "of files that are in the page cache")
	wantWhole("fits/.snap/s", "of a snapshot")

	got, err := warm(mnt, "large")
	if err == nil || got.Stored > 32<<20 || got.Stored+got.Missing != 48<<20 {
		t.Errorf("more than fits: %+v, %v", got, err)
	}
	if got, err := warm(c.Mount("-o", "cache_dir=/dev/null/cache"), "fits"); err == nil || got.Stored > 0 {
		t.Errorf("a cache without a disk: %+v, %v", got, err)
	}
}

func cachedBytes(t *testing.T, path string, size int) uint64 {
	t.Helper()
	f, err := os.Open(path)
	must(t, err)
	mapped, err := unix.Mmap(int(f.Fd()), 0, size, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	pages := make([]byte, size/os.Getpagesize())
	_, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(unsafe.Pointer(&mapped[0])), uintptr(size), uintptr(unsafe.Pointer(&pages[0])))
	if errno != 0 {
		t.Fatal("mincore:", errno)
	}
	must(t, unix.Munmap(mapped))
	must(t, f.Close())
	return uint64(bytes.Count(pages, []byte{1}) * os.Getpagesize())
}

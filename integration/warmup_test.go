package integration

import (
	"bytes"
	"encoding/json"
	"os"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/base/warmup"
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

package syncwrite

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"testing"

	"fmt"

	"golang.org/x/sys/unix"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func TestWritesArriveAndErrorsAreReported(t *testing.T) {
	const block, blocks = 4096, 50
	path := filepath.Join(t.TempDir(), "log")
	check(t, os.WriteFile(path, make([]byte, block*blocks), 0o600))
	f, err := Open(path)
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, unix.EINVAL) {
		t.Skip("needs direct, asynchronous writes in the temporary directory:", err)
	}
	check(t, err)
	page, err := unix.Mmap(-1, 0, block, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	check(t, err)
	var want []byte
	for i := range blocks {
		copy(page, bytes.Repeat([]byte{byte(i + 1)}, block))
		want = append(want, page...)
		_, err := f.WriteAt(page, int64(i*block))
		check(t, err)
		if _, err := f.WriteAt(page, 1); !errors.Is(err, unix.EINVAL) {
			t.Fatalf("a write that is not aligned: %v", err)
		}
	}
	check(t, errors.Join(f.Close(), unix.Munmap(page)))
	got, err := os.ReadFile(path)
	check(t, err)
	if !bytes.Equal(got, want) {
		t.Error("the file differs from what was written")
	}
}

func TestOtherFileSystemsAreRefused(t *testing.T) {
	fd, err := unix.MemfdCreate("log", unix.MFD_CLOEXEC)
	check(t, err)
	f, err := Open(fmt.Sprint("/proc/self/fd/", fd))
	check(t, unix.Close(fd))
	if err == nil {
		t.Error("a file in memory was opened", f.Close())
	}
}

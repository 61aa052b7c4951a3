package fuse_test

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse"
)

func TestReadWriteHandleRereadsFromThePageCache(t *testing.T) {
	const pages = 256
	for option, wantCached := range map[string]bool{"": true, "no_rw_cache": false} {
		m := mount(t, option)
		must(t, os.WriteFile(m.path("db"), make([]byte, pages*4096), 0o644))
		fd, err := unix.Open(m.path("db"), unix.O_RDWR|unix.O_CLOEXEC, 0)
		must(t, err)
		scan := func() uint64 {
			before := fuse.Upcalls()
			for i := range int64(pages) {
				_, err := unix.Pread(fd, make([]byte, 4096), i*4096)
				must(t, err)
			}
			return fuse.Upcalls() - before
		}
		scan()
		if n := scan(); n < pages/10 != wantCached {
			t.Errorf("-o %q: %d requests for a second scan of %d pages", option, n, pages)
		}
		must(t, unix.Close(fd))
	}
}

package integration

import (
	"bufio"
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// Python sizes its buffer by st_blksize.
func TestAWriterThatFollowsTheBlockSizeSendsFewRequests(t *testing.T) {
	const mib = 4
	c := harness.Up(t)
	mnt := c.Mount()
	f, err := os.Create(mnt + "/f")
	must(t, err)
	var st unix.Stat_t
	must(t, unix.Stat(f.Name(), &st))
	buffered := bufio.NewWriterSize(f, int(st.Blksize))
	for range mib << 10 {
		_, err := buffered.Write(make([]byte, 1<<10))
		must(t, err)
	}
	must(t, errors.Join(buffered.Flush(), f.Close()))
	if n := mountCounter(t, c, mnt, "mount_requests_total", `"WRITE"`); n == 0 || n > 16*mib {
		t.Errorf("%d MiB took %d WRITE requests", mib, n)
	}
}

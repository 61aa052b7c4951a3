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

func TestAReaderOfSmallPiecesSendsFewRequests(t *testing.T) {
	const mib = 16
	c := harness.Up(t, harness.Args("--osds", "1"))
	writer, mnt := c.Mount(), c.Mount()
	must(t, os.WriteFile(writer+"/f", make([]byte, mib<<20), 0o644))
	c.Must("sync", writer)
	f, err := os.Open(mnt + "/f")
	must(t, err)
	piece := make([]byte, 64<<10)
	for range mib << 20 / len(piece) {
		_, err := f.Read(piece)
		must(t, err)
	}
	must(t, f.Close())
	most := 2 * mib
	if unix.Access("/sys/class/bdi", unix.W_OK) != nil { // the kernel keeps its read-ahead of 128 KiB
		most = 9 * mib
	}
	if n := mountCounter(t, c, mnt, "mount_requests_total", `"READ"`); n == 0 || n > most {
		t.Errorf("%d MiB took %d READ requests", mib, n)
	}
}

package integration

import (
	"bytes"
	"io"
	"os"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
)

// Size and mtime stay the same, so only the caps tell that what was read ahead is old.
func TestReadAheadYieldsToAnotherHostsWrite(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount()+"/f", c.Mount()+"/f"
	const size, step = 4 << 20, 512 << 10
	overwrite := func(fill byte) {
		f, err := os.OpenFile(b, os.O_WRONLY|os.O_CREATE, 0o644)
		must(t, err)
		_, err = f.Write(bytes.Repeat([]byte{fill}, size))
		must(t, err)
		must(t, f.Close())
		must(t, os.Chtimes(b, time.Unix(1, 0), time.Unix(1, 0)))
	}
	overwrite(0)
	for _, flags := range []int{os.O_RDONLY, os.O_RDWR | os.O_APPEND} {
		f, err := os.OpenFile(a, flags, 0)
		must(t, err)
		for fill := range byte(size / step) {
			overwrite(fill)
			got, err := io.ReadAll(io.LimitReader(f, step))
			if n := bytes.Count(got, []byte{fill}); err != nil || n != step {
				t.Fatalf("flags %#x, round %d: %d of %d bytes are new: %v", flags, fill, n, step, err)
			}
		}
		must(t, f.Close())
	}
}

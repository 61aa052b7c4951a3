package integration

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// A new size reaches the kernel by a notification, which makes it ignore the new mode.
func TestRootSeesAModeThatChangedWithTheSize(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	a, b := c.Mount()+"/f", c.Mount()+"/f"
	must(t, os.WriteFile(b, nil, 0o755))
	for i, want := range []error{unix.EACCES, nil, unix.EACCES, nil} {
		lstatOf(t, b)
		must(t, errors.Join(os.Truncate(a, int64(i+1)*10_000), unix.Chmod(a, []uint32{0o644, 0o755}[i%2])))
		if err := unix.Access(b, unix.X_OK); !errors.Is(err, want) {
			t.Errorf("round %d: %v, want %v", i, err, want)
		}
	}
}

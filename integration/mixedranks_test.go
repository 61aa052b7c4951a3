package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// A released rank and a new one each have a replica of a directory of the other.
func TestRanksOfTwoReleasesShareDirectories(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.WithBinary(harness.ReleaseBinary(t)), harness.Args("--ranks", "2"))
	c.UseBinary(harness.Binary(t))
	c.Kill(awaitHolders(t, c, 2, 0)[1])
	c.Start()
	a, b := c.Mount(), c.Mount()
	dirs := []string{"d0", "d1"}
	for rank, name := range dirs {
		dir := filepath.Join(a, name)
		must(t, os.Mkdir(dir, 0o755))
		must(t, setPin(dir, strconv.Itoa(rank)))
		testkit.Await(t, "sharing "+name, func() error {
			if vxattr(t, dir, "pin.shared") == "2" {
				return nil
			}
			return fmt.Errorf("one rank; setxattr: %v", unix.Setxattr(dir, "ceph.dir.pin.shared", []byte("1"), 0))
		})
		for i := 1; i <= 12; i++ {
			n := strconv.Itoa(i)
			must(t, unix.Mknod(filepath.Join(dir, "tmp"+n), unix.S_IFREG|0o644, 0))
			must(t, os.Rename(filepath.Join(dir, "tmp"+n), filepath.Join(dir, n)))
			if got := vxattr(t, filepath.Join(b, name), "entries"); got != n {
				t.Fatalf("%s has %s entries, want %s", name, got, n)
			}
			sums(t, b, name, 0, i)
		}
		must(t, os.Rename(dir, dir+".renamed"))
	}
	sums(t, b, "", 0, 24)
}

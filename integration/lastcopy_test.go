package integration

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// withBadBlocks returns a cluster with the files "written" and "shortened", and their content. The block
// at 256 KiB of each is good only on osd.2.
func withBadBlocks(t *testing.T) (*harness.Cluster, []byte) {
	c := harness.Up(t, harness.Args("--osd-size", "64MiB"))
	m := c.Mount()
	pattern := []byte("these bytes stand once in each file, and nowhere else")
	filler := bytes.Repeat([]byte("x"), 256<<10)
	data := slices.Concat(filler, pattern, filler)
	must(t, writeSynced(m+"/written", data))
	must(t, writeSynced(m+"/shortened", data))
	c.Unmount(m)
	c.AwaitClean()
	c.Stop()
	for _, osd := range []string{"osd.0", "osd.1"} {
		if rot(t, c, osd, pattern) < 2 {
			t.Fatalf("the data is not in the block file of %s", osd)
		}
	}
	c.Start()
	c.AwaitClean()
	return c, data
}

// changeWithoutLastCopy stops osd.2, and returns a mount that has changed both files.
func changeWithoutLastCopy(t *testing.T, c *harness.Cluster) string {
	c.Kill("osd.2")
	m := c.Mount()
	shellIn(t, m, "Input/output error", "cat written shortened >/dev/null")
	sh(t, m, "printf x | dd of=written conv=notrunc,fsync status=none")
	sh(t, m, "truncate -s 300K shortened")
	return m
}

// awaitRepaired waits until a file can be read, checks its content, and appends to it.
func awaitRepaired(t *testing.T, path string, want []byte) {
	t.Helper()
	var got []byte
	testkit.Await(t, "a read of "+path, func() (err error) {
		got, err = os.ReadFile(path)
		return err
	})
	if !bytes.Equal(got, want) {
		t.Errorf("%s has other content, of %d bytes", path, len(got))
	}
	sh(t, "/", `echo more >>"$1"; sync "$1"`, path)
}

func TestChangesSpareTheLastGoodCopyOnADownOSD(t *testing.T) {
	c, data := withBadBlocks(t)
	m := changeWithoutLastCopy(t, c)
	c.Restart("osd.2")
	awaitRepaired(t, m+"/written", data)
	awaitRepaired(t, m+"/shortened", data[:300<<10])
}

func TestTheLastGoodCopyOnADownOSDCanBeGivenUp(t *testing.T) {
	c, data := withBadBlocks(t)
	m := changeWithoutLastCopy(t, c)
	c.Must("damage", "accept", "--all")
	clear(data[256<<10 : 260<<10])
	awaitRepaired(t, m+"/written", data)
	awaitRepaired(t, m+"/shortened", data[:300<<10])
}

func TestAnOlderDiskImageIsBroughtUpToDate(t *testing.T) {
	c := harness.Up(t, harness.Args("--osd-size", "64MiB"))
	writeAndStop := func(text string) {
		c.AwaitClean()
		m := c.Mount()
		sh(t, m, `for i in $(seq 30); do seq 16384 | sed "s/.*/$1/" | dd of=$i bs=64K conv=notrunc,fsync status=none; done`, text)
		c.Unmount(m)
		c.Stop()
	}
	image := t.TempDir() + "/image"
	writeAndStop("old")
	sh(t, c.Dir, `cp -a osd.1 "$1"`, image)
	c.Start()
	writeAndStop("new")
	sh(t, c.Dir, `rm -r osd.1; mv "$1" osd.1`, image)
	c.Start()
	m := c.Mount()
	for i := 1; i <= 30; i++ {
		awaitRepaired(t, fmt.Sprint(m, "/", i), bytes.Repeat([]byte("new\n"), 16<<10))
	}
	c.AwaitClean()
	testkit.Await(t, "health names the disk", func() bool {
		out, _ := c.Run("health") // it fails if it warns
		return strings.Contains(out, "osd.1 (") && strings.Count(out, "OSD_FORGOT_WRITES") == 1
	})
}

func TestAnOSDWithTheLastGoodCopyIsNotRemoved(t *testing.T) {
	c, _ := withBadBlocks(t)
	c.Kill("osd.2")
	c.Must("osd", "add", "--dir", c.Dir)
	c.Must("osd", "out", "2")
	testkit.Await(t, "osd rm names the damage", func() error {
		out, err := c.Run("osd", "rm", "2")
		if err == nil {
			t.Fatalf("it was removed: %s", out)
		}
		if !strings.Contains(out, "without a good copy") {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	})
	c.Must("osd", "rm", "2", "--force")
}

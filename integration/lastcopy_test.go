package integration

import (
	"bytes"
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

// changeWithoutLastCopy stops osd.2, and returns a mount on which changes of both files have failed.
func changeWithoutLastCopy(t *testing.T, c *harness.Cluster) string {
	c.Kill("osd.2")
	m := c.Mount()
	shellIn(t, m, "Input/output error", "cat written shortened >/dev/null")
	shellIn(t, m, "Input/output error", "dd if=/dev/zero of=written bs=4k count=1 conv=notrunc,fsync")
	sh(t, m, "truncate -s 300K shortened")
	testkit.Await(t, "the rank's failed truncation", func() bool {
		out, err := c.Run("health")
		return err != nil && strings.Contains(out, "METADATA_DAMAGED")
	})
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

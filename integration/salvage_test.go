package integration

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/wire"
)

// The only disk loses the record of one object. That file must not read as a hole, and the others stay.
func TestOnlyDiskIsOpenedForTheRest(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--osd-size", "64MiB"))
	mnt := c.Mount()
	content := func(n int) []byte { return bytes.Repeat([]byte{byte('a' + n)}, 128<<10) }
	const files = 20
	for n := range files {
		must(t, durable(mnt, fmt.Sprint(n), content(n)))
	}
	var stat syscall.Stat_t
	must(t, syscall.Stat(filepath.Join(mnt, "0"), &stat))
	object := wire.DataObject(0, wire.Ino(stat.Ino), 0).Name
	c.Unmount(mnt)
	c.Stop()
	damage(t, filepath.Join(c.Dir, "osd.0", "store", "meta.db"), func(b []byte) []byte {
		return bytes.ReplaceAll(b, []byte(object+"\x01"), []byte(object+"\x00")) // the record follows its key
	})
	c.Start()
	saysEventually(t, c, []string{"PG_LOST", "capstan pg revive all osd.0 --yes", "DISK_REPAIRED", object}, "health")
	c.Must("pg", "revive", "all", "osd.0", "--yes")

	mnt = c.Mount()
	if _, err := os.ReadFile(filepath.Join(mnt, "0")); !errors.Is(err, syscall.EIO) {
		t.Errorf("the lost file reads with %v", err)
	}
	must(t, os.Remove(filepath.Join(mnt, "0")))
	for n := 1; n < files; n++ {
		if got, err := os.ReadFile(filepath.Join(mnt, fmt.Sprint(n))); err != nil || !bytes.Equal(got, content(n)) {
			t.Errorf("file %d has %d bytes: %v", n, len(got), err)
		}
	}
}

package integration

import (
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const xattrBytesPerFile = 4 * 64000

// fillWithXattrs stores up to limit bytes of xattrs on empty files, or until it gets ENOSPC, and
// returns the number of files.
func fillWithXattrs(t *testing.T, dir string, limit int) int {
	t.Helper()
	value := make([]byte, xattrBytesPerFile/4)
	_, err := rand.Read(value)
	must(t, err)
	for n := range limit / xattrBytesPerFile {
		path := fmt.Sprint(dir, "/", n)
		err := os.WriteFile(path, nil, 0o644)
		for k := 0; k < 4 && err == nil; k++ {
			err = unix.Setxattr(path, fmt.Sprint("user.", k), value, 0)
		}
		if errors.Is(err, syscall.ENOSPC) {
			return n
		}
		must(t, err)
	}
	return limit / xattrBytesPerFile
}

// deleteFromFullDatabase fills a cluster, without any quota, and gets the space back for data.
func deleteFromFullDatabase(t *testing.T, c *harness.Cluster, least, most int) {
	mnt := c.Mount()
	before := free(t, mnt)
	files := fillWithXattrs(t, mkdir(t, mnt+"/d"), most)
	t.Logf("stored %d MiB of xattrs, with %d MiB free at first", files*xattrBytesPerFile>>20, before>>20)
	if files*xattrBytesPerFile < least || files == most/xattrBytesPerFile {
		t.Fatalf("want ENOSPC between %d and %d MiB", least>>20, most>>20)
	}
	testkit.Await(t, "df to show the xattrs", func() bool { return free(t, mnt) < before-uint64(least) })
	replaceXattrsWithData(t, mnt, files, least)
}

func replaceXattrsWithData(t *testing.T, mnt string, files, size int) {
	// Deleting every other file makes the database rewrite all of its pages.
	for n := 0; n < files; n += 2 {
		must(t, os.Remove(fmt.Sprint(mnt, "/d/", n)))
	}
	must(t, os.RemoveAll(mnt+"/d"))
	data := make([]byte, size)
	testkit.Await(t, "data fits where the xattrs were", func() bool {
		if free(t, mnt) < uint64(size)*5/4 {
			return false
		}
		return durable(mnt, "data", data) == nil
	})
}

func TestFullDatabaseCountsAgainstOSDSize(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--osd-size", "64MiB"))
	deleteFromFullDatabase(t, c, 24<<20, 64<<20)
}

// Version 0.2.0 did not count the database, so the upgrade finds the OSD beyond its size.
func TestFullDatabaseAfterAnUpgrade(t *testing.T) {
	c := harness.Up(t, harness.WithBinary(harness.BinaryOf(t, "0.2.0")), harness.Args("--osds", "1", "--osd-size", "64MiB"))
	mnt := c.Mount()
	files := fillWithXattrs(t, mkdir(t, mnt+"/d"), 80<<20)
	c.Unmount(mnt)
	c.Stop()
	c.UseBinary(harness.Binary(t))
	c.Start()
	saysEventually(t, c, []string{"osd.0 is full"}, "status")
	replaceXattrsWithData(t, c.Mount(), files, 24<<20)
}

func TestFullDatabaseOnASmallHost(t *testing.T) {
	if os.Getenv("CAPSTAN_REAL") == "" {
		t.Skip("long: CAPSTAN_REAL=1")
	}
	harness.NeedMount(t)
	host := mountDisk(t, "tmpfs", "tmpfs", "size=220m")
	c := harness.Up(t, harness.Args("--osds", "1", "--osd-lease", "500ms"))
	c.Stop()
	mustExec(t, "mv", c.Dir+"/osd.0", host)
	must(t, os.Symlink(host+"/osd.0", c.Dir+"/osd.0"))
	c.Start()
	deleteFromFullDatabase(t, c, 64<<20, 220<<20)
}

func TestFullDatabaseOfARawDevice(t *testing.T) {
	if os.Getenv("CAPSTAN_REAL") == "" {
		t.Skip("long: CAPSTAN_REAL=1")
	}
	harness.NeedMount(t)
	host := mountDisk(t, "tmpfs", "tmpfs", "size=220m")
	device, _ := attachDisk(t, diskImage(t, 4096))
	c := harness.Up(t, harness.Args("--osds", "1", "--osd-lease", "500ms"))
	moveToRawDevice(t, c, harness.Binary(t), host, device, 1)
	deleteFromFullDatabase(t, c, 64<<20, 220<<20)
}

package integration

import (
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestDataMovesToAnotherPoolAndTheOldOneIsRetired(t *testing.T) {
	c := snapCluster(t)
	mnt := c.Mount()
	for _, pool := range []string{"fast", "cold"} {
		c.Must("pool", "create", pool, "size=1", "pg_num=2")
		c.Must("fs", "add-data-pool", pool)
		dir := mkdir(t, mnt+"/"+pool)
		testkit.Await(t, "the rank knows the pool", func() bool { return setLayout(dir, dirLayout+".pool", pool) == nil })
	}
	sh(t, mnt, `mkdir fast/p; head -c 1M /dev/urandom >fast/p/f`)
	c.Must("copy", mnt+"/fast/p", mnt+"/cold/p")
	wantLayout(t, mnt+"/cold/p/f", fileLayout, "pool=cold")
	if out := sh(t, mnt, `"$1" copy fast cold/own 2>&1; rm -r cold/own`, programForUsers(t)); !strings.Contains(out, "1 files keep the pool") {
		t.Errorf("the copy of a directory with a layout of its own says: %s", out)
	}

	wantUser := func(path string) {
		t.Helper()
		c.Must("sync", mnt)
		if out, err := c.Run("fs", "rm-data-pool", "fast"); err == nil || !strings.Contains("\n"+out, "\n"+path+"\n") {
			t.Fatalf("while %s names the pool: %v\n%s", path, err, out)
		}
	}
	wantUser("/fast")
	sh(t, mnt, `mkdir .snap/s; rm -r fast`)
	wantUser("/.snap/s/fast/p/f")
	sh(t, mnt, `rmdir .snap/s; setfattr -n ceph.dir.layout.pool -v fast .`)
	wantUser("/")
	must(t, setLayout(mnt, dirLayout+".pool", "data"))
	testkit.Await(t, "the pool is unused", func() bool {
		_, err := c.Run("fs", "rm-data-pool", "fast")
		return err == nil
	})
	failsWith(t, "a layout with the retired pool", setLayout(mnt, dirLayout+".pool", "fast"), unix.EINVAL)
	c.Must("pool", "rm", "fast", "--yes")
	sh(t, mnt, `mkdir .snap/t; cat cold/p/f >cold/g; rmdir .snap/t`)
	c.Must("fsck")
}

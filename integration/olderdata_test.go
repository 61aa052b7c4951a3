package integration

import (
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Only the block file goes back, so the OSD's log and database are current. No read or scrub helps the cluster.
func TestAnOlderDataDiskIsRefilled(t *testing.T) {
	for name, coded := range map[string]bool{"replicas": false, "shards": true} {
		t.Run(name, func(t *testing.T) {
			c := withOnePG(t)
			if coded {
				c.Must("pool", "set", "data", "ec", "2+1")
			}
			image, data := t.TempDir()+"/image", noise(1, 4<<20)
			sh(t, c.Dir, `cp osd.0/store/block "$1"`, image)
			m := c.Mount()
			must(t, durable(m, "later", data))
			c.Unmount(m)
			if coded {
				awaitCoding(t, c, "encoded", encodedAtLeast(4<<20-4096))
			}
			c.Stop()
			sh(t, c.Dir, `mv "$1" osd.0/store/block`, image)
			c.Start()
			saysEventually(t, c, []string{"DISK_REPAIRED", "from another time"}, "health")
			sh(t, c.Dir, `grep -q "all data is read before the OSD boots" log/osd.0.log`)
			c.Must("daemon", "osd.0", "clear-repairs")
			c.AwaitClean()
			testkit.Await(t, "health is ok", func() error {
				c.Must("daemon", "osd.0", "clear-bad-reads") // a rebuild looks for the good blocks of a shard
				_, err := c.Run("health")
				return err
			})

			c.Stop()
			c.Must("osd", "fsck", c.Dir+"/osd.0")
			c.Start()
			wantFileData(t, c.Mount()+"/later", data)
		})
	}
}

// withRevivedPool returns a mount of a cluster whose pool "single" has gone back to an image. The directory d is in
// that pool. The metadata has lost nothing.
func withRevivedPool(t *testing.T, before, after func(c *harness.Cluster, mnt string)) (*harness.Cluster, string) {
	c := snapCluster(t, harness.Args("--osd-size", "128MiB", "--pg-num-data", "1", "--pg-num-meta", "1"))
	for id, class := range map[string]string{"0": "ssd", "1": "hdd", "2": "hdd"} {
		c.Must("osd", "crush", "class", id, class)
	}
	m := c.Mount()
	addPool(t, c, m, "single", "size=1", "class=ssd")
	must(t, setLayout(mkdir(t, m+"/d"), dirLayout+".pool", "single"))
	before(c, m)
	c.Unmount(m)
	c.Stop()
	image := t.TempDir() + "/image"
	sh(t, c.Dir, `cp -a osd.0 "$1"`, image)

	c.Start()
	c.AwaitClean()
	m = c.Mount()
	after(c, m)
	must(t, durable(m, "large", noise(2, 40<<20)))
	c.Unmount(m)
	testkit.Await(t, "the monitor has heard of the writes", func() bool {
		return regexp.MustCompile(`osd.0 .* [45]\d(\.\d+)? MiB of`).MatchString(c.Must("status"))
	})
	c.Kill("osd.0")
	sh(t, c.Dir, `rm -r osd.0; mv "$1" osd.0`, image)
	c.Start()
	saysEventually(t, c, slices.Repeat([]string{"`capstan pg revive all osd.0 --yes`"}, 2), "status")
	c.Must("pg", "revive", "all", "osd.0", "--yes")
	c.AwaitClean()
	return c, c.Mount()
}

func TestAFileThatReturnsToARevivedPoolHasNoOldData(t *testing.T) {
	c, m := withRevivedPool(t, func(_ *harness.Cluster, m string) {
		must(t, durable(m+"/d", "f", noise(1, 5<<20)))
	}, func(c *harness.Cluster, m string) {
		migrate(t, c, m+"/d", "--pool", "data")
		must(t, os.Truncate(m+"/d/f", 100_000))
	})
	c.Must("fsck") // the revival has removed the objects in the other pool

	// It leaves them while a PG is unconfirmed.
	_, osds, pool := dialPool(t, c, "single")
	leftover := wire.DataObject(pool, wire.Ino(lstatOf(t, m+"/d/f").Ino), 1)
	r, err := osds.Do(t.Context(), leftover, []wire.ObjOp{{Kind: wire.ObjWrite, Data: []byte("old"), DataLen: 3}}, objecter.Options{})
	if err != nil || r.Errno != 0 {
		t.Fatalf("write %v: %v, errno %d", leftover, err, r.Errno)
	}
	migrate(t, c, m+"/d", "--pool", "single")
	must(t, os.Truncate(m+"/d/f", 5<<20))
	want := noise(1, 5<<20)
	clear(want[100_000:])
	wantFileData(t, m+"/d/f", want)
}

func TestAWrittenCloneOfAnOlderCopyStaysListed(t *testing.T) {
	const write = `for f in "$@"; do echo new | dd of=$f conv=notrunc,fsync status=none; done`
	c, m := withRevivedPool(t, func(c *harness.Cluster, m string) {
		sh(t, m+"/d", `mkdir origin; seq 50000 | tee origin/head >origin/layer; sync origin/*; mkdir origin/.snap/s`)
		c.Must("snap", "clone", m+"/d/origin/.snap/s", m+"/d/clone")
		sh(t, m+"/d", write, "origin/layer")
	}, func(*harness.Cluster, string) {})

	sh(t, m+"/d", write, "clone/head", "clone/layer")
	list := resultOf[[]walk.Hurt](t, c, "damage", "ls")
	for _, path := range []string{"/d/clone/head", "/d/clone/layer"} {
		if !slices.ContainsFunc(list, func(h walk.Hurt) bool { return h.Path == path && h.Cause == walk.CauseRevived }) {
			t.Errorf("%s is not in %+v", path, list)
		}
	}
	c.Must("damage", "accept", "--all")
	says(t, c, []string{"no damage is known"}, "damage", "ls")
}

package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

type directCounts struct{ DirectWrites, DirectFallbacks, DirectReads uint64 }

// countDirect sums the counters of the first OSDs.
func countDirect(t *testing.T, c *harness.Cluster, osds int) (sum directCounts) {
	t.Helper()
	for i := range osds {
		var n directCounts
		must(t, json.Unmarshal([]byte(c.Must("daemon", fmt.Sprint("osd.", i), "stats", "--json")), &n))
		sum = directCounts{sum.DirectWrites + n.DirectWrites, sum.DirectFallbacks + n.DirectFallbacks, sum.DirectReads + n.DirectReads}
	}
	return sum
}

func streamTo(t *testing.T, path string, data []byte) {
	t.Helper()
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644)
	must(t, err)
	for part := range slices.Chunk(data, 100_000) {
		_, err := f.Write(part)
		must(t, err)
	}
	must(t, errors.Join(f.Sync(), f.Close()))
}

// No data rests for long enough here, so all shards come from direct writes.
func TestErasureCodedStreamsBypassReplicasAndPrimaries(t *testing.T) {
	const objects, size = 4, 14<<20 + 12345
	c := harness.Up(t, harness.Args("--osds", "4", "--osd-size", "256MiB", "--balance-every", "0"))
	c.Must("pool", "set", "data", "ec", "2+2")
	c.AwaitClean()
	mnt, files := c.Mount("--dirty-expire=1m"), map[string][]byte{"big": noise(1, size)}
	testkit.Await(t, "all objects of a stream are encoded directly", func() bool { // on a busy host, holders can be late
		before, unbuffered := countDirect(t, c, 4), statsOf(t, c, mnt).Through
		streamTo(t, mnt+"/big", files["big"])
		if statsOf(t, c, mnt).Through != unbuffered { // an OSD was slow to grant space
			return false
		}
		after := countDirect(t, c, 4)
		logged := after.DirectWrites + after.DirectFallbacks - before.DirectWrites - before.DirectFallbacks
		if logged < objects {
			t.Fatalf("the mount has not written %d whole objects: %+v, then %+v", objects, before, after)
		}
		// A write is logged again if its PG gets another primary before the commit.
		return logged == objects && after.DirectFallbacks == before.DirectFallbacks
	})
	awaitCoding(t, c, "encoded", encodedAtLeast(size))

	must(t, os.Mkdir(mnt+"/.snap/before", 0o755))
	files[".snap/before/big"], files["big"] = files["big"], noise(2, size)
	streamTo(t, mnt+"/big", files["big"])
	storeAt(t, mnt+"/big", []byte("changed"), 5<<20+1)
	copy(files["big"][5<<20+1:], "changed")
	testkit.Await(t, "holders serve reads", func() bool {
		wantStored(t, c, "all holders are up", files)
		return countDirect(t, c, 4).DirectReads > 0
	})
	t.Logf("%+v", countDirect(t, c, 4))

	c.Kill("osd.3")
	before := countDirect(t, c, 3)
	files["degraded"] = noise(3, 4<<20)
	streamTo(t, mnt+"/degraded", files["degraded"])
	if after := countDirect(t, c, 3); after.DirectWrites != before.DirectWrites || after.DirectFallbacks == before.DirectFallbacks {
		t.Errorf("a write with a holder down: %+v, then %+v", before, after)
	}
	c.Unmount(mnt)
	c.Must("osd", "out", "osd.3")
	c.AwaitClean()
	c.Kill("osd.2")
	wantStored(t, c, "two holders are down", files)
	c.Start()
}

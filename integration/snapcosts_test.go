package integration

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

// counterOf adds up the samples of a metric of a daemon or mount that match a pattern.
func counterOf(t *testing.T, c *harness.Cluster, source, pattern string) (sum float64) {
	t.Helper()
	for _, sample := range regexp.MustCompile("(?m)^capstan_"+pattern+`\S* (\S+)$`).FindAllStringSubmatch(c.Must("metrics", source), -1) {
		n, err := strconv.ParseFloat(sample[1], 64)
		must(t, err)
		sum += n
	}
	return sum
}

func TestSnapshotsCostLikeLiveFiles(t *testing.T) {
	c := snapCluster(t, harness.Args("--ranks", "1", "--osds", "1"))
	m := c.Mount()
	sh(t, m, "mkdir set other linked; for i in $(seq 200); do seq 3000 >set/$i; done; touch linked/a; ln linked/a linked/b")
	takeSnapshot(t, m+"/set", "v1")

	cache := c.CacheDir()
	read := func() (requests, hits float64) {
		reader := c.Mount("-o", "cache_dir="+cache)
		defer c.Unmount(reader)
		before := counterOf(t, c, "mds.a", "mds_requests_total")
		sh(t, reader, "ls set/.snap/v1; cat $(seq -f set/.snap/v1/%g 200) >/dev/null")
		return counterOf(t, c, "mds.a", "mds_requests_total") - before, counterOf(t, c, reader, `mount_disk_cache_bytes_total\S*hit`)
	}
	read()
	if requests, hits := read(); requests > 100 || hits < 200*13000 {
		t.Errorf("200 paths into a snapshot took %v requests, and the disk cache served %v bytes", requests, hits)
	}

	// No links directory gets a layer for snapshots that cover none of its inodes.
	objects := func() (n int) {
		for _, pg := range resultOf[[]struct{ Objects int }](t, c, "daemon", "osd.0", "pgs") {
			n += pg.Objects
		}
		return n
	}
	takeSnapshot(t, m+"/other", "first")
	var growth []int
	for batch := range 5 {
		before := objects()
		for i := range 10 {
			must(t, os.Chmod(m+"/linked/a", os.FileMode(0o600+i%2)))
			takeSnapshot(t, m+"/other", fmt.Sprint(10*batch+i))
		}
		growth = append(growth, objects()-before)
	}
	// In some batch the rank may store the new tree for the first time.
	if median := slices.Sorted(slices.Values(growth))[2]; objects() == 0 || median > 2 {
		t.Errorf("batches of 10 snapshots of an unchanged directory added %v objects", growth)
	}
}

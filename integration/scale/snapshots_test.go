package scale

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// snapshotCosts are those of one volume, which must not grow with the snapshots of the others.
type snapshotCosts struct {
	failover, take, usage time.Duration
}

func (c snapshotCosts) String() string {
	return fmt.Sprintf("failover %v, snapshot %v, snap du %v", c.failover, c.take, c.usage)
}

// manySnapshots compares a cluster with one volume's snapshots to one at its limit. It prints
// the times, and fails if anything is refused or damaged.
func manySnapshots(t *testing.T) {
	const each = 260
	volumes := number(t, "VOLUMES", 1000)
	c := harness.Up(t, harness.Limit(time.Hour),
		harness.Args("--osds", "1", "--osd-size", "16GiB", "--ranks", "2", "--standbys", "1", "--mds-balance=false"))
	m := c.Mount()
	volume := func(i int) string { return fmt.Sprint(m, "/volumes/v", i) }
	must(t, errors.Join(os.MkdirAll(m+"/volumes", 0o755), os.Mkdir(m+"/other", 0o755), create(m+"/other/a"), os.Link(m+"/other/a", m+"/other/b")))
	must(t, unix.Setxattr(m+"/other", "ceph.dir.pin", []byte("1"), 0))
	fill := func(from, to int) {
		var group errgroup.Group
		for i := from; i < to; i++ {
			group.Go(func() error {
				err := errors.Join(os.Mkdir(volume(i), 0o755), create(volume(i)+"/f"))
				for n := 0; n < each && err == nil; n++ {
					err = os.Mkdir(fmt.Sprint(volume(i), "/.snap/", n), 0o755)
					if i == from && err == nil { // a hard link that no snapshot covers
						err = chmod(m+"/other/a", n)
					}
				}
				return err
			})
		}
		must(t, group.Wait())
	}
	measure := func(round int) (costs snapshotCosts) {
		costs.take = timed(t, func() error { return os.Mkdir(fmt.Sprint(volume(0), "/.snap/timed", round), 0o755) })
		costs.usage = timed(t, func() error { _, err := c.Run("snap", "du", volume(0)); return err })
		stop := deleteSlowly(t, volume(round), each)
		defer stop()
		costs.failover = failOver(t, c, fmt.Sprint(m, "/other/", round))
		return costs
	}
	none := failOver(t, c, m+"/other/none")
	fill(0, 3)
	few := measure(1)
	fill(3, volumes)
	many := measure(2)
	t.Logf("a failover of rank 1 without snapshots takes %v", none)
	t.Logf("with %d snapshots, beside deletions: %v", 3*each, few)
	t.Logf("with %d snapshots, beside deletions: %v", volumes*each, many)
}

func timed(t *testing.T, do func() error) time.Duration {
	t.Helper()
	began := time.Now()
	must(t, do())
	return time.Since(began).Round(time.Millisecond)
}

// deleteSlowly deletes the snapshots of a directory one after the other, until stop is called.
func deleteSlowly(t *testing.T, dir string, n int) (stop func()) {
	stopping, ended := make(chan struct{}), make(chan error, 1)
	go func() {
		var err error
		for i := 0; i < n && err == nil; i++ {
			select {
			case <-stopping:
				n = 0
			case <-time.After(20 * time.Millisecond):
				err = os.Remove(fmt.Sprint(dir, "/.snap/", i))
			}
		}
		ended <- err
	}()
	return func() {
		close(stopping)
		must(t, <-ended)
	}
}

// failOver kills rank 1, and returns how long a mkdir there then takes to be durable.
func failOver(t *testing.T, c *harness.Cluster, dir string) time.Duration {
	var status struct {
		Ranks []struct{ Name string }
	}
	must(t, json.Unmarshal([]byte(c.Must("fs", "status", "--json")), &status))
	defer c.Start()
	return timed(t, func() error {
		c.Kill("mds." + status.Ranks[1].Name)
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
		return withFile(dir, unix.O_RDONLY, unix.Fsync)
	})
}

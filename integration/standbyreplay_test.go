package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// awaitFollower waits until a standby has cached that many inodes of rank 0.
func awaitFollower(t *testing.T, c *harness.Cluster, inodes int64) (rank health.RankStatus) {
	t.Helper()
	testkit.Await(t, fmt.Sprintf("a standby with %d inodes", inodes), func() error {
		var s health.Status
		out := c.Must("status", "--json")
		if err := json.Unmarshal([]byte(out), &s); err != nil {
			t.Fatal(err)
		}
		rank = s.Ranks[0]
		if f := rank.Failover; f != nil && f.Follower != nil && f.Follower.Inodes >= inodes {
			return nil
		}
		return errors.New(out)
	})
	return rank
}

// The mount has more idle caps than a successor grants at once, and uses them right away.
func TestStandbyReplay(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	const files = 3000
	c := harness.Up(t, harness.Args("--standbys", "1", "--mds-recovery-budget", "2s"))
	a, b := c.Mount(), c.Mount()
	var open []*os.File
	for i := range files {
		f, err := os.Create(filepath.Join(a, fmt.Sprint("f", i)))
		if err != nil {
			t.Fatal(err)
		}
		if err := f.Close(); err != nil {
			t.Fatal(err)
		}
	}
	for i := 0; i < files; i += 100 {
		f, err := os.Open(filepath.Join(b, fmt.Sprint("f", i)))
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = f.Close() }()
		open = append(open, f)
	}
	rank := awaitFollower(t, c, files)
	if f := rank.Failover; f.BudgetMs != 2000 || f.Caps < files || f.EstimateMs == 0 || f.EstimateMs > f.BudgetMs {
		t.Errorf("the status has %+v", f)
	}
	c.Kill(rank.Name)
	for i, f := range open {
		if err := os.WriteFile(filepath.Join(a, fmt.Sprint("f", i*100)), []byte("new"), 0o644); err != nil {
			t.Fatal(err)
		}
		got := make([]byte, 3)
		if _, err := f.ReadAt(got, 0); err != nil || string(got) != "new" {
			t.Errorf("%s: %q, %v", f.Name(), got, err)
		}
	}
	log, err := os.ReadFile(filepath.Join(c.Dir, "log", rank.Failover.Follower.Name+".log"))
	if err != nil || !strings.Contains(string(log), "taking over with a warm cache") {
		t.Errorf("the follower did not use its cache: %v\n%s", err, log)
	}
	c.Must("fsck")
}

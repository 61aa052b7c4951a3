package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// settledPGs waits until every PG is on its up set, and returns the members.
func settledPGs(t *testing.T, c *harness.Cluster) (members [][]int) {
	t.Helper()
	testkit.Await(t, "settled PGs", func() error {
		var pgs []struct {
			InSync []int `json:"in_sync"`
			Up     []int `json:"up_set"`
			State  string
		}
		out := c.Must("pg", "ls", "--json")
		must(t, json.Unmarshal([]byte(out), &pgs))
		members = nil
		for _, pg := range pgs {
			slices.Sort(pg.InSync)
			if pg.State == "active" && slices.Equal(pg.InSync, slices.Sorted(slices.Values(pg.Up))) {
				members = append(members, pg.InSync)
			}
		}
		if len(members) == len(pgs) {
			return nil
		}
		return errors.New(out)
	})
	return members
}

// Only the monitor is upgraded. The released OSDs, rank and mount follow its rules and batches.
func TestReleasedDaemonsSpreadOverRacks(t *testing.T) {
	for _, version := range []string{"0.1.0", "0.2.0"} { // later releases spread over racks by themselves
		t.Run(version, func(t *testing.T) {
			c := harness.Up(t, harness.WithBinary(harness.BinaryOf(t, version)), harness.Args("--osds", "4", "--balance-every", "0s"))
			mnt, content := c.Mount(), bytes.Repeat([]byte("rack"), 1<<18)
			write := func(name string) {
				f, err := os.Create(filepath.Join(mnt, name))
				must(t, err)
				_, err = f.Write(content)
				must(t, err)
				must(t, f.Sync())
				must(t, f.Close())
			}
			write("before")
			for id, rack := range []string{"a", "a", "b", "c"} {
				c.Must("osd", "crush", "move", fmt.Sprint(id), "rack="+rack)
			}
			before := settledPGs(t, c)
			c.UseBinary(harness.Binary(t))
			c.Kill("mon.a")
			c.Start()
			if out, err := c.Run("health"); err == nil || !strings.Contains(out, "capstan pool set data failure_domain auto") {
				t.Errorf("health does not name the command: %s", out)
			}
			if after := settledPGs(t, c); !slices.EqualFunc(before, after, slices.Equal) {
				t.Errorf("the upgrade moved PGs from %v to %v", before, after)
			}

			c.Must("pool", "set", "meta", "failure_domain", "auto")
			c.Must("pool", "set", "data", "failure_domain", "auto")
			for _, members := range settledPGs(t, c) {
				if members[0] == 0 && members[1] == 1 {
					t.Fatalf("a PG is on %v, twice in rack a", members)
				}
			}
			c.Kill("osd.0", "osd.1")
			for i := range 16 {
				write(fmt.Sprint("without-a-", i))
			}
			c.Start()
			c.AwaitClean()
			if got, err := os.ReadFile(filepath.Join(c.Mount(), "without-a-7")); err != nil || !bytes.Equal(got, content) {
				t.Errorf("read %d bytes: %v", len(got), err)
			}
		})
	}
}

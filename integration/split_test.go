package integration

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Both pools are split under load, an OSD is killed in the middle of it and comes back with PGs
// that it has not divided: what fsync returned for is there, in PGs four times as many, all of
// them with their replicas; fsck, at the end of every test, finds nothing.
func TestPoolsAreSplitUnderLoad(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "4", "--pg-num-data", "8", "--pg-num-meta", "4"))
	m := c.Mount()
	d := mkdir(t, filepath.Join(m, "d"))
	if err := syncDir(m); err != nil {
		t.Fatal(err)
	}
	l, halt := load(d, 4)
	files := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.want)
	}
	more := func(n int) {
		t.Helper()
		want := files() + n
		testkit.Await(t, "more files", func() bool { return files() >= want })
	}
	split := func(pool, n string) {
		t.Helper()
		testkit.Await(t, "the split of "+pool, func() error {
			out, err := c.Run("pool", "set", pool, "pg_num", n)
			if err != nil && !strings.Contains(out, "try again") {
				t.Fatalf("pool set %s pg_num %s: %v\n%s", pool, n, err, out)
			}
			return err
		})
	}
	more(20)
	split("data", "32")
	c.Kill("osd.1")
	more(20)  // the others go on, its parts too
	c.Start() // it has slept through the split
	more(20)
	c.AwaitClean()
	split("meta", "16") // directories and the rank's journal
	more(20)
	halt()
	c.AwaitClean()
	l.check(t, d)
	c.Unmount(m)
	m = c.Mount()
	l.check(t, filepath.Join(m, "d"))

	var pgs []struct {
		PG    string `json:"pg"`
		Bytes uint64 `json:"bytes"`
	}
	if out := c.Must("pg", "ls", "--json"); json.Unmarshal([]byte(out), &pgs) != nil || len(pgs) != 48 {
		t.Fatalf("%d PGs, not 48: %s", len(pgs), out)
	}
}

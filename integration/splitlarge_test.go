package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// A PG too large to split at once becomes four and then eight, under load. An OSD is killed right
// after the first step, when its background pass has hardly begun.
func TestALargePGSplitsInTheBackground(t *testing.T) {
	const objects, objectBytes = 1500, 64 << 10
	c := harness.Up(t, harness.Args("--osds", "4", "--pg-num-data", "1", "--pg-num-meta", "4"))
	m := c.Mount()
	d, large := mkdir(t, filepath.Join(m, "d")), mkdir(t, filepath.Join(m, "large"))
	must(t, unix.Setxattr(large, "ceph.dir.layout", []byte("stripe_unit=65536 object_size=65536"), 0))
	must(t, syncDir(m))
	want := make([]byte, objects*objectBytes)
	f, err := os.Create(filepath.Join(large, "f"))
	must(t, err)
	rng := seeds.Rand(t)
	for at := 0; at < len(want); at += objectBytes {
		want[at], want[at+1] = byte(1+rng.IntN(255)), byte(rng.IntN(256))
		_, err := f.WriteAt(want[at:at+2], int64(at))
		must(t, err)
	}
	must(t, f.Truncate(int64(len(want))))
	must(t, f.Sync())
	must(t, f.Close())

	split := func(n string) {
		testkit.Await(t, "the split to "+n, func() bool { _, err := c.Run("pool", "set", "data", "pg_num", n); return err == nil })
	}
	osdsWithZero := func(metric string) (n int) {
		zero := regexp.MustCompile(`(?m)^capstan_osd_` + metric + `\S* 0$`)
		for _, osd := range []string{"osd.0", "osd.1", "osd.2", "osd.3"} {
			if zero.MatchString(c.Must("metrics", osd)) {
				n++
			}
		}
		return n
	}
	l, halt := load(d, 2)
	split("4")
	c.Kill("osd.1")
	c.Start()
	c.AwaitClean()
	split("8")
	testkit.Await(t, "the background pass", func() bool { return osdsWithZero("splits_unfinished") == 4 })
	if osdsWithZero("split_records_moved_total") == 4 {
		t.Error("no OSD has deferred its split")
	}
	halt()
	c.AwaitClean()
	c.Unmount(m)
	m = c.Mount()
	l.check(t, filepath.Join(m, "d"))
	if got, err := os.ReadFile(filepath.Join(m, "large", "f")); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the large file has changed: %v", err)
	}
}

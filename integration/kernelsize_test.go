package integration

import (
	"errors"
	"io"
	"os"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestStatBesideATruncateShowsNoOlderSize(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mounts := hostPair{c.Mount(), c.Mount()}
	for name, step := range map[string]int64{"growing": 10, "shrinking": -10} {
		mounts.run(t, name, func(t *testing.T, dir hostPair) {
			ours, theirs := openUntilEnd(t, dir.join("f")[0], os.O_RDWR), openUntilEnd(t, dir.join("f")[1], os.O_RDWR)
			for round := range int64(100) {
				size := 2000 + round*step
				_, err := ours.Stat()
				must(t, errors.Join(err, theirs.Truncate(size)))
				var truncation errgroup.Group
				truncation.Go(func() error {
					time.Sleep(time.Duration(round%10) * 100 * time.Microsecond)
					return ours.Truncate(size + 1)
				})
				info, err := ours.Stat()
				must(t, errors.Join(err, truncation.Wait()))
				if info.Size() != size && info.Size() != size+1 {
					t.Fatalf("stat shows %d after another host set %d, while this one set %d", info.Size(), size, size+1)
				}
			}
		})
	}
}

func TestSeekFindsTheEndAfterATakeover(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mounts := hostPair{c.Mount(), c.Mount()}
	var ours, theirs []*os.File
	for i := range 20 {
		path := mounts.join(strconv.Itoa(i))
		theirs = append(theirs, openUntilEnd(t, path[1], os.O_RDWR))
		must(t, theirs[i].Truncate(9000))
		ours = append(ours, openUntilEnd(t, path[0], []int{os.O_RDONLY, os.O_RDWR}[i%2]))
	}
	for _, size := range []int64{7000, 5000, 8000, 3000, 1000} {
		for _, f := range theirs {
			must(t, f.Truncate(size))
		}
		for i := 1; i < len(ours); i += 2 { // the client learns the new size, and the kernel does not
			_, err := ours[i].WriteAt([]byte("x"), 0)
			must(t, err)
		}
		c.Must("mount", "--takeover", mounts[0])
		for _, f := range ours {
			if end, err := f.Seek(0, io.SeekEnd); err != nil || end != size {
				t.Fatalf("%s ends at %d, %v; want %d", f.Name(), end, err, size)
			}
		}
	}
}

package integration

import (
	"errors"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/integration/harness"
)

// nameLosses are the ways in which an open file can lose the name by which the first host knows it.
var nameLosses = map[string]func(path hostPair) error{
	"named":              func(hostPair) error { return nil },
	"unlinked here":      func(path hostPair) error { return os.Remove(path[0]) },
	"unlinked elsewhere": func(path hostPair) error { return os.Remove(path[1]) },
	"renamed elsewhere":  func(path hostPair) error { return os.Rename(path[1], path[1]+".old") },
	"rotated elsewhere": func(path hostPair) error {
		return errors.Join(os.Rename(path[1], path[1]+".old"), os.WriteFile(path[1], nil, 0o644))
	},
}

func TestStatBesideATruncateShowsNoOlderSize(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mounts := hostPair{c.Mount(), c.Mount()}
	for name, lose := range nameLosses {
		mounts.run(t, name, func(t *testing.T, dir hostPair) {
			ours, theirs := openUntilEnd(t, dir.join("f")[0], os.O_RDWR), openUntilEnd(t, dir.join("f")[1], os.O_RDWR)
			must(t, lose(dir.join("f")))
			for round := range int64(120) {
				size := 2000 + 10*max(round-80, 80-round) // it shrinks, and then grows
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
	losses := slices.Collect(maps.Values(nameLosses))
	for i := range 20 {
		path := mounts.join(strconv.Itoa(i))
		theirs = append(theirs, openUntilEnd(t, path[1], os.O_RDWR))
		must(t, theirs[i].Truncate(9000))
		ours = append(ours, openUntilEnd(t, path[0], []int{os.O_RDONLY, os.O_RDWR}[i%2]))
		must(t, losses[i%len(losses)](path))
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

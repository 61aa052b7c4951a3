package integration

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// rankWaits counts how often a mount's callers have waited for the reply of a rank.
func rankWaits(t *testing.T, c *harness.Cluster, mnt string) int {
	t.Helper()
	return mountCounter(t, c, mnt, "mount_wait_duration_seconds_count", `"request"`)
}

// Each program runs on a new mount. The limits are for a file, in directories of ten.
func TestLongTreesNeedFewRoundTrips(t *testing.T) {
	need(t, "rsync")
	need(t, "setfacl")
	const files = 600
	c, local := harness.Up(t), t.TempDir()
	var names []string
	for i := range files {
		names = append(names, fmt.Sprintf("tree/d%d/e%d/f%d", i/100, i/10, i))
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(local, names[i])), 0o755))
		must(t, os.WriteFile(filepath.Join(local, names[i]), treeFile(i), 0o644))
	}
	sh(t, local, "tar cf tree.tar tree")
	// A rank delegates nothing while it is strained, or while an earlier mount lingers.
	var excess []string
	for attempt := range 3 {
		if excess = countRoundTrips(t, c, local, strconv.Itoa(attempt), names); len(excess) == 0 {
			return
		}
	}
	t.Errorf("too many round trips: %q", excess)
}

const treeFileBytes = 8192

func treeFile(i int) []byte { return fmt.Appendf(nil, "%*d", treeFileBytes, i) }

// countRoundTrips works in the directory top, and returns the programs that exceed their limits.
func countRoundTrips(t *testing.T, c *harness.Cluster, local, top string, names []string) (excess []string) {
	files := float64(len(names))
	for _, row := range []struct {
		script          string
		waits, prefetch float64 // the most waits for a rank, and the least share of files read ahead
	}{
		{`tar xf "$1"/tree.tar`, 0.15, 0},
		{`mkdir acl; setfacl -d -m u:1000:rwx acl; tar -C acl -xf "$1"/tree.tar`, 0.15, 0},
		{`rsync -a "$1"/tree/ copy/`, 0.5, 0},
		{`tar c tree | tar -C "$1" -d`, 0.3, 0.5},
		{`chown -R 1000:1000 tree`, 0.3, 0},
		{`cp -al tree links`, 0.5, 0},
		{`diff -r copy links`, 1, 0.5},
		{`rm -r copy`, 0.3, 0},
	} {
		mnt := c.Mount()
		sh(t, mnt, `mkdir -p "$2"; cd "$2"; `+row.script, local, top)
		waits := float64(rankWaits(t, c, mnt)) / files
		ahead := float64(mountCounter(t, c, mnt, "mount_prefetch_bytes_total", "used")) / (files * treeFileBytes)
		t.Logf("%s: %.2f waits a file, %.2f read ahead", row.script, waits, ahead)
		if waits > row.waits || ahead < row.prefetch {
			excess = append(excess, row.script)
		}
		c.Unmount(mnt)
	}
	mnt := c.Mount()
	for _, i := range rand.New(rand.NewPCG(1, 0)).Perm(len(names)) {
		wantContents(t, filepath.Join(mnt, top, names[i]), treeFile(i))
	}
	waits := float64(rankWaits(t, c, mnt)) / files
	t.Logf("shuffled reads: %.2f waits a file", waits)
	if waits > 0.7 {
		excess = append(excess, "shuffled reads")
	}
	c.Unmount(mnt)
	return excess
}

func TestPrefetchedFilesShowLaterWrites(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount()
	content := func(i, round int) []byte { return fmt.Appendf(nil, "%*d", 8192, 100*round+i) }
	for round := 0; round < 3 || mountCounter(t, c, b, "mount_prefetch_bytes_total", "used") == 0; round++ {
		if round == 30 {
			t.Fatal("nothing was prefetched")
		}
		path := func(mnt string, i int) string { return filepath.Join(mnt, strconv.Itoa(round), strconv.Itoa(i)) }
		mkdir(t, filepath.Dir(path(a, 0)))
		for i := range 40 {
			must(t, writeSynced(path(a, i), content(i, 0)))
		}
		countNames(t, filepath.Dir(path(b, 0)))
		for i := range 40 {
			version := 0
			if i >= 10 && i%2 == 0 { // in place, so that the size gives nothing away
				version = 1
				f, err := os.OpenFile(path(a, i), os.O_WRONLY, 0)
				must(t, err)
				_, err = f.Write(content(i, version))
				must(t, err)
				must(t, f.Close())
			}
			wantContents(t, path(b, i), content(i, version))
		}
	}
}

// What an idle mount has cached must not keep a directory from being delegated for good.
func TestDelegationsComeBack(t *testing.T) {
	c := harness.Up(t)
	a, b := c.Mount(), c.Mount()
	const files = 100
	for name, look := range map[string]string{"listed": "ls -l", "made": "touch $(seq -f old%g 100)"} {
		dir := mkdir(t, filepath.Join(a, name))
		must(t, os.WriteFile(dir+"/log", nil, 0o644))
		sh(t, filepath.Join(b, name), look)
		testkit.Await(t, name+": changes are asynchronous again", func() bool {
			before := asyncOps(t, c, a)
			for i := range files {
				must(t, unix.Mknod(filepath.Join(dir, strconv.Itoa(i)), unix.S_IFREG|0o644, 0))
				must(t, unix.Unlink(filepath.Join(dir, strconv.Itoa(i))))
			}
			return asyncOps(t, c, a)-before >= files
		})
		must(t, os.WriteFile(dir+"/log", []byte("done"), 0o644))
		wantContents(t, filepath.Join(b, name, "log"), []byte("done"))
	}
}

func TestTruncationOfNewFilesWaitsForNoRank(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "1"))
	a, b := c.Mount(), c.Mount()
	awaitInline(t, c, a)
	const files = 60
	sizes, round := [...]int{0, 100, 5000, treeFileBytes, 20_000}, 0
	data := bytes.Repeat([]byte("data"), treeFileBytes/4)
	testkit.Await(t, "truncations without requests", func() bool {
		round++
		name := func(i int) string { return fmt.Sprint("/", round, "/", i) }
		mkdir(t, filepath.Dir(a+name(0)))
		before := rankWaits(t, c, a)
		for i := range files {
			f, err := os.OpenFile(a+name(i), os.O_WRONLY|os.O_CREATE, 0o644) // older kernels might map a readable one
			must(t, err)
			_, err = f.Write(data)
			size := int64(sizes[i%len(sizes)])
			must(t, errors.Join(err, f.Truncate(size), f.Truncate(size+int64(i%2)), f.Close()))
		}
		waits := rankWaits(t, c, a) - before
		for i := range files {
			size := sizes[i%len(sizes)]
			want := make([]byte, size+i%2)
			copy(want[:size], data)
			wantContents(t, b+name(i), want)
		}
		return waits < files/5
	})
}

func TestNumberedCreatesOfTwoHostsWaitOnce(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "1"))
	mounts := []string{c.Mount(), c.Mount()}
	mkdir(t, mounts[0]+"/d")
	const files = 200 // of each
	next := 0
	testkit.Await(t, "1.2 round trips a file", func() bool {
		before := rankWaits(t, c, mounts[0])
		for end := next + 2*files; next < end; next++ {
			must(t, os.WriteFile(fmt.Sprint(mounts[next%2], "/d/", next), nil, 0o644))
		}
		waits := float64(rankWaits(t, c, mounts[0])-before) / files
		t.Logf("%.2f waits a file", waits)
		return waits <= 1.2
	})
	// The first mount has looked this name up ahead.
	must(t, os.WriteFile(fmt.Sprint(mounts[1], "/d/", next), []byte("taken"), 0o644))
	wantContents(t, fmt.Sprint(mounts[0], "/d/", next), []byte("taken"))
}

func TestTruncationOfStoredFilesWaitsForNoRank(t *testing.T) {
	c := harness.Up(t, harness.Args("--ranks", "1"))
	a, b := c.Mount(), c.Mount()
	const files, kept = 60, 5000
	data, round := bytes.Repeat([]byte("data"), treeFileBytes), 0
	testkit.Await(t, "truncations without a wait", func() bool {
		round++
		name := func(i int) string { return fmt.Sprint("/", round, "/", i) }
		mkdir(t, filepath.Dir(a+name(0)))
		for i := range files {
			must(t, os.WriteFile(a+name(i), data, 0o644))
		}
		c.Must("sync", a)
		before := rankWaits(t, c, a)
		for i := range files {
			must(t, os.Truncate(a+name(i), kept))
		}
		waits := rankWaits(t, c, a) - before
		// A write at once, beyond the new end, must neither be cut nor bring old bytes back.
		for i := range files {
			f, err := os.OpenFile(a+name(i), os.O_WRONLY, 0)
			must(t, err)
			must(t, f.Truncate(kept-1))
			_, err = f.WriteAt([]byte("end"), 2*kept)
			must(t, errors.Join(err, f.Close()))
		}
		for i := range files {
			wantContents(t, b+name(i), slices.Concat(data[:kept-1], make([]byte, kept+1), []byte("end")))
		}
		return waits < files/5
	})
}

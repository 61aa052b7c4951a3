package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

const storeBlock = 4096

var dataBlock = bytes.Repeat([]byte("data"), storeBlock/4)

// inPinnedDir runs test with one rank, and with three in a directory that rank 2 serves. a and b are
// that directory on two mounts.
func inPinnedDir(t *testing.T, args []string, test func(t *testing.T, c *harness.Cluster, a, b string)) {
	for _, ranks := range []int{1, 3} {
		t.Run(fmt.Sprint("ranks=", ranks), func(t *testing.T) {
			c := harness.Up(t, harness.Args(append([]string{"--ranks", fmt.Sprint(ranks)}, args...)...))
			a, b := c.Mount()+"/d", c.Mount()+"/d"
			must(t, os.Mkdir(a, 0o755))
			must(t, unix.Setxattr(a, "ceph.dir.pin", fmt.Append(nil, ranks-1), 0))
			test(t, c, a, b)
		})
	}
}

// osdRequests is the number of requests that the three OSDs have received.
func osdRequests(t *testing.T, c *harness.Cluster) (n int) {
	t.Helper()
	for id := range 3 {
		var stats struct{ Ops int }
		must(t, json.Unmarshal([]byte(c.Must("daemon", fmt.Sprint("osd.", id), "stats", "--json")), &stats))
		n += stats.Ops
	}
	return n
}

func osdUsage(t *testing.T, c *harness.Cluster) int64 {
	t.Helper()
	var store struct {
		Used int64 `json:"used_bytes"`
	}
	must(t, json.Unmarshal([]byte(c.Must("daemon", "osd.0", "store", "--json")), &store))
	return store.Used
}

// sparseFile makes a file of the given size with one block at each offset.
func sparseFile(t *testing.T, path string, size int64, offsets ...int64) *os.File {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	must(t, f.Truncate(size))
	writeBlocks(t, f, offsets...)
	return f
}

func writeBlocks(t *testing.T, f *os.File, offsets ...int64) {
	t.Helper()
	for _, off := range offsets {
		_, err := f.WriteAt(dataBlock, off)
		must(t, err)
	}
}

func wantBlocks(t *testing.T, blocks int, paths ...string) {
	t.Helper()
	for _, path := range paths {
		var st unix.Stat_t
		must(t, unix.Stat(path, &st))
		if want := int64(blocks) * storeBlock / 512; st.Blocks != want {
			t.Errorf("%s: st_blocks is %d, want %d", path, st.Blocks, want)
		}
	}
}

// wantDataAt checks with SEEK_DATA and SEEK_HOLE that f has one block at each offset and nothing else.
func wantDataAt(t *testing.T, f *os.File, offsets ...int64) {
	t.Helper()
	at, got := int64(0), make([]byte, storeBlock)
	for _, want := range offsets {
		start, err := f.Seek(at, unix.SEEK_DATA)
		must(t, err)
		at, err = f.Seek(start, unix.SEEK_HOLE)
		must(t, err)
		_, err = f.ReadAt(got, start)
		must(t, err)
		if start != want || at != want+storeBlock || !bytes.Equal(got, dataBlock) {
			t.Fatalf("data in [%d, %d) begins with %q, want the block at %d", start, at, got[:4], want)
		}
	}
	if more, err := f.Seek(at, unix.SEEK_DATA); errnoOf(err) != syscall.ENXIO {
		t.Fatalf("SEEK_DATA behind the last block: %d, %v", more, err)
	}
}

func TestStBlocksFollowsTheDataOnEveryMount(t *testing.T) {
	inPinnedDir(t, []string{"--dirty-expire", "20s"}, func(t *testing.T, _ *harness.Cluster, a, b string) {
		a, b = a+"/f", b+"/f"
		f := sparseFile(t, a, 1<<40)
		wantBlocks(t, 0, a, b)
		writeBlocks(t, f, 0, 900<<30) // buffered
		wantBlocks(t, 2, a, b)
		writeBlocks(t, f, 0, 0, 2*storeBlock)
		wantBlocks(t, 3, b, a)

		g, err := os.OpenFile(b, os.O_RDWR, 0)
		must(t, err)
		for i := range 3 { // both write
			writeBlocks(t, g, int64(i+1)<<30)
			wantBlocks(t, 4+2*i, a, b)
			writeBlocks(t, f, int64(i+1)<<30+storeBlock)
			wantBlocks(t, 5+2*i, b, a)
		}
		must(t, unix.Fallocate(int(g.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 1<<30, 100<<30))
		wantBlocks(t, 3, a, b)
		must(t, g.Close())
		must(t, f.Truncate(2*storeBlock))
		wantBlocks(t, 1, a, b)

		must(t, f.Truncate(1<<20))
		wantBlocks(t, 1, a, a)
		m, err := unix.Mmap(int(f.Fd()), 0, 1<<20, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
		must(t, err)
		for i := range 3 { // dirty in the kernel only
			m[(i+1)<<16] = 1
			wantBlocks(t, 2+i, a, b)
		}
		must(t, unix.Munmap(m))
		must(t, f.Close())
	})
}

func TestSparseFileCostsByItsData(t *testing.T) {
	// Space of a migrated directory's files is freed after twice the session validity.
	inPinnedDir(t, []string{"--session-validity", "3s"}, func(t *testing.T, c *harness.Cluster, a, b string) {
		for _, gib := range []int64{5, 50, 16 << 10} {
			t.Run(fmt.Sprint(gib, "GiB"), func(t *testing.T) {
				sparseFileCosts(t, c, fmt.Sprint(a, "/", gib), fmt.Sprint(b, "/", gib), gib<<30)
			})
		}
	})
}

func requestsAtMost(t *testing.T, c *harness.Cluster, limit int, what string, do func()) {
	t.Helper()
	before := osdRequests(t, c)
	do()
	n := osdRequests(t, c) - before
	t.Logf("%s: %d OSD requests", what, n)
	if n > limit {
		t.Errorf("%s: want at most %d", what, limit)
	}
}

func sparseFileCosts(t *testing.T, c *harness.Cluster, a, b string, size int64) {
	offsets := []int64{storeBlock, size / 4, size / 2, size - storeBlock}
	f := sparseFile(t, a, size, offsets...)
	must(t, f.Sync())
	requestsAtMost(t, c, 100, "20 writes, each with a stat", func() {
		for range 20 {
			writeBlocks(t, f, storeBlock)
			wantBlocks(t, 4, a)
		}
	})
	requestsAtMost(t, c, 100, "10 punches and writes, each with a stat", func() {
		for range 10 {
			must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, size/4, storeBlock))
			wantBlocks(t, 3, a)
			writeBlocks(t, f, size/4)
			wantBlocks(t, 4, a)
		}
	})
	requestsAtMost(t, c, 150, "seek", func() { wantDataAt(t, f, offsets...) })
	out := sparseFile(t, a+".copy", 0)
	requestsAtMost(t, c, 250, "copy", func() {
		for from, to := int64(0), int64(0); from < size; {
			_, err := unix.CopyFileRange(int(f.Fd()), &from, int(out.Fd()), &to, int(size-from), 0)
			must(t, err)
		}
	})
	wantDataAt(t, out, offsets...)
	requestsAtMost(t, c, 60, "stat on another mount", func() { wantBlocks(t, 4, b) })
	requestsAtMost(t, c, 60, "punch", func() {
		must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, 2*storeBlock, size-3*storeBlock))
	})
	wantDataAt(t, f, storeBlock, size-storeBlock)
	requestsAtMost(t, c, 100, "truncate", func() {
		must(t, out.Truncate(3*storeBlock))
		must(t, out.Truncate(size)) // waits for the first
	})
	wantDataAt(t, out, storeBlock)
	must(t, out.Close())
	requestsAtMost(t, c, 1000, "fsck", func() { c.Must("fsck") })

	_, err := f.WriteAt(make([]byte, 2<<20), size-2<<20)
	must(t, err)
	must(t, f.Sync())
	must(t, f.Close())
	used := osdUsage(t, c)
	requestsAtMost(t, c, 60, "delete", func() {
		must(t, os.Remove(a))
		testkit.Await(t, "the last object to be purged", func() bool { return osdUsage(t, c) < used-1<<20 })
	})
}

// The writer dies with data in the store whose size it has not reported.
func TestSizeRecoveryOfSparseFileCostsByItsData(t *testing.T) {
	args := []string{"--session-validity", "3s", "--revoke-deadline", "2s", "--dirty-max", "0", "--dirty-expire", "20s"}
	inPinnedDir(t, args, func(t *testing.T, c *harness.Cluster, a, b string) {
		const last = 7 << 40
		f := sparseFile(t, a+"/f", 0, 0, last)
		pid := server(t, c, a[:len(a)-len("/d")])
		defer func() { t.Logf("close after the eviction: %v", f.Close()) }()
		requestsAtMost(t, c, 150, "recovery and stat", func() {
			sigstop(t, pid)
			defer func() { must(t, syscall.Kill(pid, syscall.SIGCONT)) }()
			st, err := os.Stat(b + "/f")
			must(t, err)
			if st.Size() != last+storeBlock {
				t.Errorf("recovered size %d", st.Size())
			}
			wantBlocks(t, 2, b+"/f")
		})
	})
}

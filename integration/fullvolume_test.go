package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// wayOfWriting puts data into a new file.
type wayOfWriting struct {
	name  string
	size  int
	flags int
	write func(f *os.File, data []byte) error
}

func writeInPieces(n int) func(*os.File, []byte) error {
	return func(f *os.File, data []byte) error {
		for piece := range slices.Chunk(data, n) {
			if _, err := f.Write(piece); err != nil {
				return err
			}
		}
		return nil
	}
}

func writeTwice(f *os.File, data []byte) error {
	if _, err := f.Write(make([]byte, len(data))); err != nil {
		return err
	}
	if err := f.Sync(); err != nil {
		return err
	}
	_, err := f.WriteAt(data, 0)
	return err
}

func writeByMapping(f *os.File, data []byte) error {
	if err := f.Truncate(int64(len(data))); err != nil {
		return err
	}
	m, err := unix.Mmap(int(f.Fd()), 0, len(data), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return err
	}
	copy(m, data)
	return unix.Munmap(m)
}

func (w wayOfWriting) content(n int) []byte {
	return bytes.Repeat(fmt.Appendf(nil, "%9d ", n), w.size/10)
}

// fill writes files until one fails, and returns how many succeeded.
func (w wayOfWriting) fill(prefix string) (int, error) {
	for n := 0; ; n++ {
		f, err := os.OpenFile(fmt.Sprint(prefix, n), os.O_CREATE|os.O_RDWR|w.flags, 0o644)
		if err == nil {
			err = errors.Join(w.write(f, w.content(n)), f.Close())
		}
		if err != nil {
			return n, err
		}
	}
}

// fillFromMounts fills the volume in every way from each mount at once. Every writer must end with
// ENOSPC, and every file that was written without an error must be whole.
func fillFromMounts(t *testing.T, c *harness.Cluster, dirs ...string) {
	ways := []wayOfWriting{
		{"large", 5 << 20, 0, writeInPieces(1 << 20)},
		{"small", 5000, 0, writeInPieces(5000)},
		{"append", 200_000, os.O_APPEND, writeInPieces(3000)},
		{"overwrite", 500_000, 0, writeTwice},
		{"mmap", 300_000, 0, writeByMapping},
	}
	written := make([]int, len(ways)*len(dirs))
	var wg sync.WaitGroup
	for i := range written {
		wg.Go(func() {
			w := ways[i/len(dirs)]
			var err error
			if written[i], err = w.fill(fmt.Sprint(dirs[i%len(dirs)], "/", i, "-")); !errors.Is(err, syscall.ENOSPC) {
				t.Errorf("%s: %v, want ENOSPC", w.name, err)
			}
		})
	}
	wg.Wait()
	for i, files := range written {
		w, wrong := ways[i/len(dirs)], 0
		for n := range files {
			got, err := os.ReadFile(fmt.Sprint(dirs[(i+1)%len(dirs)], "/", i, "-", n))
			must(t, err)
			if !bytes.Equal(got, w.content(n)) {
				wrong++
			}
		}
		if wrong > 0 {
			t.Errorf("%s: %d of %d files that were written without an error are wrong", w.name, wrong, files)
		}
	}
	if used := osdUsage(t, c); used < 56<<20 {
		t.Errorf("ENOSPC with %d MiB of 64 in use", used>>20)
	}
}

// emptyAndReuse truncates and deletes the files of dir on a full volume, and writes again.
func emptyAndReuse(t *testing.T, dir string) {
	entries, err := os.ReadDir(dir)
	must(t, err)
	for i, e := range entries {
		if i < 10 {
			must(t, os.Truncate(dir+"/"+e.Name(), 100))
		}
		must(t, os.Remove(dir+"/"+e.Name()))
	}
	testkit.Await(t, "room for new data", func() bool { return os.WriteFile(dir+"/again", make([]byte, 16<<20), 0o644) == nil })
}

var smallVolume = []string{"--osd-size", "64MiB", "--session-validity", "3s"}

func TestFullVolumeKeepsEveryAcceptedWrite(t *testing.T) {
	inPinnedDir(t, smallVolume, func(t *testing.T, c *harness.Cluster, a, b string) {
		fillFromMounts(t, c, a, b)
		emptyAndReuse(t, a)
	})
}

func TestSmallOSDAmongLargeOnesKeepsEveryAcceptedWrite(t *testing.T) {
	c := harness.Up(t, harness.Args(smallVolume...))
	c.Kill("osd.1", "osd.2")
	conf, err := os.ReadFile(c.Conf())
	must(t, err)
	must(t, os.WriteFile(c.Conf(), regexp.MustCompile(`(osd_size.*)64MiB`).ReplaceAll(conf, []byte("${1}1GiB")), 0o600))
	c.Start()
	c.AwaitClean()
	a, b := c.Mount(), c.Mount()
	testkit.Await(t, "two OSDs to grow", func() bool { return strings.Count(c.Must("status"), "of 1 GiB used") == 2 })
	if n := free(t, a); n > 64<<20 {
		t.Errorf("df promises %d MiB, but every object has a copy on an OSD of 64 MiB", n>>20)
	}
	fillFromMounts(t, c, a, b)
	c.AwaitClean() // the small one was not dropped
	emptyAndReuse(t, a)
}

// OSDs of the first release neither grant space nor list objects.
func TestSpaceAndSparseFilesAcrossAnUpgrade(t *testing.T) {
	c := harness.Up(t, harness.WithBinary(harness.ReleaseBinary(t)), harness.Args("--osd-size", "256MiB"))
	old := c.Mount()
	must(t, sparseFile(t, old+"/short", 2<<30, 0, 1<<30).Close())
	must(t, sparseFile(t, old+"/long", 0, 0, 15<<40).Close())
	c.UseBinary(harness.Binary(t))
	m := c.Mount()
	wantBlocks(t, 2, m+"/short")
	must(t, os.WriteFile(m+"/new", dataBlock, 0o644))
	if s := statsOf(t, c, m); s.Held != 0 || s.Through != 1 {
		t.Errorf("without grants: %+v", s)
	}

	c.Kill("osd.0", "osd.1", "osd.2", "mds.a")
	c.Start()
	c.AwaitClean()
	testkit.Await(t, "buffering with the new OSDs", func() bool {
		must(t, os.WriteFile(m+"/new", dataBlock, 0o644))
		return statsOf(t, c, m).Held > 0
	})
	must(t, sparseFile(t, old+"/later", 0, 1<<30).Close())
	wantBlocks(t, 1, m+"/later")
	requestsAtMost(t, c, 200, "stat and truncate", func() {
		wantBlocks(t, 2, m+"/long")
		must(t, os.Truncate(m+"/long", 1<<20))
		must(t, os.Truncate(m+"/long", 16<<40))
		wantBlocks(t, 1, m+"/long")
	})
}

// Removals that free no data write several times more journal than the OSDs have in reserve.
func TestRemovalsOnFullVolumeOutlastTheReserve(t *testing.T) {
	inPinnedDir(t, smallVolume, func(t *testing.T, c *harness.Cluster, a, _ string) {
		const files = 200
		for i := range files {
			must(t, os.WriteFile(fmt.Sprint(a, "/", i), nil, 0o644))
			must(t, unix.Setxattr(fmt.Sprint(a, "/", i), "user.ballast", make([]byte, 30_000), 0))
		}
		filler := wayOfWriting{size: 200_000, write: writeInPieces(1 << 20)}
		for round := range 3 { // again into what the journal has given back
			if _, err := filler.fill(fmt.Sprint(a, "/filler", round, "-")); !errors.Is(err, syscall.ENOSPC) {
				t.Fatalf("%v, want ENOSPC", err)
			}
			for i := range 20 {
				must(t, os.Chmod(fmt.Sprint(a, "/", i), 0o600))
			}
			c.Must("sync", a)
		}
		for i := range files {
			must(t, os.Remove(fmt.Sprint(a, "/", i)))
		}
		c.Must("sync", a)
		emptyAndReuse(t, a)
	})
}

func TestDirtyMaxBoundsEveryWayOfWriting(t *testing.T) {
	const limit = 4 << 20
	c := harness.Up(t)
	source := c.Mount() + "/source"
	must(t, os.WriteFile(source, bytes.Repeat(dataBlock, 10<<20/storeBlock), 0o644))
	scattered := func(stride int64, perByte int) func(*os.File, []byte) error {
		return func(f *os.File, data []byte) error {
			for i := range int64(len(data) / perByte) {
				if _, err := f.WriteAt(data[:1], i*stride); err != nil {
					return err
				}
			}
			return nil
		}
	}
	for _, w := range []wayOfWriting{
		{name: "mmap", write: writeByMapping},
		{name: "tiny", write: scattered(2, 1<<10)},
		{name: "one byte per object", write: scattered(4<<20, 16<<10)},
		{name: "copy", write: func(f *os.File, data []byte) error {
			in, err := os.Open(filepath.Dir(f.Name()) + "/source")
			if err != nil {
				return err
			}
			_, err = unix.CopyFileRange(int(in.Fd()), nil, int(f.Fd()), nil, len(data), 0)
			return errors.Join(err, in.Close())
		}},
		{name: "shared", write: func(f *os.File, data []byte) error {
			other, err := os.OpenFile(filepath.Dir(source)+"/"+filepath.Base(f.Name()), os.O_RDWR, 0)
			if err != nil {
				return err
			}
			return errors.Join(writeInPieces(1<<20)(f, data), other.Close())
		}},
	} {
		m := c.Mount("--dirty-max", "4MiB")
		for _, size := range []int{512 << 10, 5 << 20} {
			var wg sync.WaitGroup
			for i := range 6 {
				f, err := os.Create(fmt.Sprint(m, "/", w.name, size, "-", i))
				must(t, err)
				wg.Go(func() {
					if err := errors.Join(w.write(f, bytes.Repeat([]byte("x"), size)), f.Sync(), f.Close()); err != nil {
						t.Errorf("%s: %v", w.name, err)
					}
				})
			}
			wg.Wait()
			var status struct{ Data client.Stats }
			must(t, json.Unmarshal([]byte(c.Must("daemon", m, "status", "--json")), &status))
			s := status.Data
			t.Logf("%s: peak %d KiB after %d buffered and %d direct writes", w.name, s.PeakMemory>>10, s.WritesBuffered, s.WritesThrough)
			if s.PeakMemory == 0 || s.PeakMemory > limit || s.Memory != 0 {
				t.Errorf("%s: %d bytes at the peak, %d after fsync; the limit is %d", w.name, s.PeakMemory, s.Memory, limit)
			}
		}
		c.Unmount(m)
	}
}

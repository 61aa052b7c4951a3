package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// twoHosts has a file open on two mounts, and a local copy as the oracle. No timer flushes a buffer.
type twoHosts struct {
	*harness.Cluster
	t      *testing.T
	mounts [2]string
	files  [2]*os.File
	oracle *os.File
	writes int
}

func newTwoHosts(t *testing.T, opts ...harness.Option) *twoHosts {
	t.Parallel()
	harness.NeedMount(t)
	h := &twoHosts{Cluster: harness.Up(t, opts...), t: t}
	for i := range h.mounts {
		h.mounts[i] = h.Mount("--dirty-expire", "60s", "--caps-wanted-delay", "60s")
	}
	return h
}

// open begins a new file, with the flags of each host that opens it.
func (h *twoHosts) open(name string, flags ...int) {
	open := func(dir string, flags int) *os.File {
		f, err := os.OpenFile(dir+"/"+name, flags|os.O_CREATE, 0o644)
		must(h.t, err)
		h.t.Cleanup(func() {
			if err := f.Close(); err != nil && !errors.Is(err, os.ErrClosed) {
				h.t.Error(err)
			}
		})
		return f
	}
	h.oracle = open(h.t.TempDir(), os.O_RDWR)
	for i := range flags {
		h.files[i] = open(h.mounts[i], flags[i])
	}
}

func (h *twoHosts) stats(host int) client.Stats {
	var status struct{ Data client.Stats }
	must(h.t, json.Unmarshal([]byte(h.Must("daemon", h.mounts[host], "status", "--json")), &status))
	return status.Data
}

func (h *twoHosts) write(host int, off int64, n int) {
	h.t.Helper()
	h.writes++
	for _, f := range []*os.File{h.files[host], h.oracle} {
		_, err := f.WriteAt(bytes.Repeat([]byte{byte(h.writes%255 + 1)}, n), off)
		must(h.t, err)
	}
}

func (h *twoHosts) read(host int, off, n int64) {
	h.t.Helper()
	var data [2][]byte
	for i, f := range []*os.File{h.files[host], h.oracle} {
		data[i] = make([]byte, n)
		got, err := f.ReadAt(data[i], off)
		data[i] = data[i][:got]
		if err != io.EOF {
			must(h.t, err)
		}
	}
	if !bytes.Equal(data[0], data[1]) {
		h.t.Fatalf("%s: %d bytes at %d differ from the local file's %d", h.files[host].Name(), len(data[0]), off, len(data[1]))
	}
}

func (h *twoHosts) stat(path string) os.FileInfo {
	h.t.Helper()
	got, err := os.Stat(path)
	must(h.t, err)
	want, err := h.oracle.Stat()
	must(h.t, err)
	if got.Size() != want.Size() {
		h.t.Fatalf("%s: size %d, want %d", path, got.Size(), want.Size())
	}
	return got
}

// buffer writes at off until the host buffers it.
func (h *twoHosts) buffer(host int, off int64) {
	h.t.Helper()
	testkit.Await(h.t, "a write is buffered", func() bool { h.write(host, off, 1000); return h.stats(host).Buffered > 0 })
}

const (
	regionStart   = 2<<20 + 17 // of the second host
	regionWritten = 256 << 10
)

// divide leaves both hosts with buffered data in their regions.
func (h *twoHosts) divide(name string) {
	h.open(name, os.O_RDWR, os.O_RDWR)
	h.write(0, 0, regionWritten)
	h.write(1, regionStart, regionWritten)
	h.buffer(0, regionWritten)
	h.buffer(1, regionStart+regionWritten)
}

func TestSharedFileStatAndFollower(t *testing.T) {
	h := newTwoHosts(t)
	h.open("log", os.O_WRONLY)
	for i := range int64(5) {
		h.write(0, i*100_000, 100_000)
		if theirs, ours := h.stat(h.mounts[1]+"/log"), h.stat(h.mounts[0]+"/log"); !theirs.ModTime().Equal(ours.ModTime()) {
			t.Errorf("mtime %v, the writer has %v", theirs.ModTime(), ours.ModTime())
		}
	}
	if s := h.stats(0); s.Flights != 0 {
		t.Errorf("stat made the writer flush: %+v", s)
	}
	follower, err := os.Open(h.mounts[1] + "/log")
	must(t, err)
	h.files[1] = follower
	for i := range int64(3) {
		h.read(1, 0, 1<<20)
		h.buffer(0, 500_000+i*1000)
	}
	must(t, follower.Close())
}

func TestSharedFileLazyIO(t *testing.T) {
	h := newTwoHosts(t)
	for name, publish := range map[string]func(*os.File) error{
		"fsync":    (*os.File).Sync,
		"close":    (*os.File).Close,
		"unlock":   func(f *os.File) error { return unix.Flock(int(f.Fd()), unix.LOCK_UN) },
		"truncate": func(*os.File) error { return errors.Join(h.files[1].Truncate(500), h.oracle.Truncate(500)) },
	} {
		h.open(name, os.O_RDWR, os.O_RDWR)
		h.write(1, 0, 8192)
		must(t, unix.IoctlSetInt(int(h.files[0].Fd()), 0x9704, 0)) // CEPH_IOC_LAZYIO
		if name == "unlock" {
			must(t, unix.Flock(int(h.files[0].Fd()), unix.LOCK_EX))
		}
		// Not by stats: a child process closes its copy of the descriptor, which stores the data.
		testkit.Await(t, "a write is not visible yet", func() bool {
			h.write(0, 100, 1000)
			var seen [2][1]byte
			for i, f := range h.files {
				_, err := f.ReadAt(seen[i][:], 100)
				must(t, err)
			}
			return seen[0] != seen[1] || cachesEveryHandle(t) // there these reads publish it
		})
		must(t, publish(h.files[0]))
		h.read(1, 0, 8192)
	}
}

func TestSharedFileRegions(t *testing.T) {
	h := newTwoHosts(t, harness.Args("--ranks", "2", "--standbys", "1"))
	const tail = regionStart + regionWritten
	holders := awaitHolders(t, h.Cluster, 2, 1)
	for _, step := range []struct {
		name string
		run  func()
	}{
		{"read", func() { h.read(1, regionWritten, 1000) }},
		{"eof", func() { h.read(0, tail+500, 4096) }},
		{"hole", func() { h.read(0, 1<<20, 4096) }},
		{"stat", func() { h.stat(h.files[0].Name()) }},
		{"overwrite", func() { h.write(0, tail+10, 100) }},
		{"truncate", func() {
			for _, size := range []int64{tail + 10, tail + 2000} {
				must(t, errors.Join(h.files[0].Truncate(size), h.oracle.Truncate(size)))
			}
		}},
		{"punch", func() {
			for _, f := range []*os.File{h.files[0], h.oracle} {
				must(t, unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, tail, 100))
			}
		}},
		{"mmap", func() {
			for _, f := range []*os.File{h.files[1], h.oracle} {
				page, err := unix.Mmap(int(f.Fd()), regionWritten, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
				must(t, err)
				page[1]++
				must(t, errors.Join(unix.Msync(page, unix.MS_SYNC), unix.Munmap(page)))
			}
		}},
		{"migration", func() {
			must(t, os.Mkdir(h.mounts[0]+"/d", 0o755))
			must(t, os.Rename(h.files[0].Name(), h.mounts[0]+"/d/f"))
			must(t, unix.Setxattr(h.mounts[0]+"/d", "ceph.dir.pin", []byte("1"), 0))
		}},
		{"failover", func() { h.Kill(holders[0]) }},
	} {
		h.divide(step.name)
		step.run()
		h.read(1, regionWritten, 1000)
		h.read(0, 0, 3<<20)
	}
}

// Two hosts write long runs, jump, and read what the other wrote last.
func TestSharedFileRandomRuns(t *testing.T) {
	h := newTwoHosts(t)
	files := uint64(3)
	if os.Getenv("CAPSTAN_REAL") != "" {
		files = 30
	}
	for seed := range files {
		h.open(fmt.Sprint("seed", seed), os.O_RDWR, os.O_RDWR)
		rng, at := rand.New(rand.NewPCG(seed, 0)), [2]int64{0, 12 << 20}
		for range 150 {
			switch host := rng.IntN(2); rng.IntN(70) {
			case 0:
				at[host] = rng.Int64N(24 << 20)
			case 1:
				h.read(host, max(0, at[1-host]-5000), 4000)
			case 2:
				h.stat(h.files[host].Name())
			case 3:
				h.read(host, max(0, at[host]-5000), 10000)
			default:
				n := 1 + rng.IntN(200_000)
				h.write(host, at[host], n)
				at[host] += int64(n)
			}
		}
		h.read(int(seed%2), 0, 40<<20)
	}
}

func TestSharedFileWithAReleasedClient(t *testing.T) {
	h := newTwoHosts(t, harness.OpenFor("0.1.0"))
	h.UseBinary(harness.ReleaseBinary(t))
	old := h.Mount()
	h.UseBinary(harness.Binary(t))
	h.divide("f")
	f, err := os.OpenFile(old+"/f", os.O_RDWR, 0)
	must(t, err)
	h.files[1] = f
	for range 3 {
		h.read(1, 0, 3<<20)
		h.write(0, regionWritten, regionWritten)
		h.write(1, regionWritten+5, 10)
	}
	h.read(0, 0, 3<<20)
	must(t, f.Close())
}

func TestSharedFileInterleavedRecordsAreBuffered(t *testing.T) {
	h := newTwoHosts(t)
	const records, size = 300, 4000
	round := 0
	testkit.Await(t, "both hosts buffer", func() bool {
		round++
		h.open(fmt.Sprint("f", round), os.O_WRONLY, os.O_WRONLY)
		before := [...]uint64{h.stats(0).Flights, h.stats(1).Flights}
		for first := 0; first < records; first += 30 {
			for host := range 2 {
				for i := first; i < first+30; i++ {
					h.write(host, int64(2*i+host)*size, size)
				}
			}
		}
		want, err := os.ReadFile(h.oracle.Name())
		must(t, err)
		for _, f := range h.files {
			wantContents(t, f.Name(), want)
		}
		return h.stats(0).Flights-before[0] >= 5 && h.stats(1).Flights-before[1] >= 5
	})
}

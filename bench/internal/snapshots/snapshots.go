// Package snapshots measures what snapshots cost.
package snapshots

import (
	"bytes"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const perDir = 1000

// bench has the mount of one row.
type bench struct {
	rig.Cluster
	dir           string
	files, rounds int
}

var rows = map[string]func(bench){"take": bench.takeAndDiff, "pause": bench.pause, "remove": bench.remove,
	"overwrite": bench.overwrite, "clone": bench.clone, "many": bench.many, "trim": bench.trim, "group": bench.group, "claim": bench.claim}

// Run gives each row a new cluster.
func Run() {
	rounds := rig.Count("rounds", 3, "rounds; the median counts")
	files := rig.Count("files", 10_000, "files of a tree")
	names := flag.String("rows", "take,pause,remove,overwrite,clone,many,trim,group,claim", "what to measure")
	peers := flag.String("peers", "capstan", "capstan, ceph or both; CephFS only has the row remove")
	w := rig.Setup()
	w.Beside(*peers, func() {
		for _, name := range rig.List(*names) {
			if rows[name] == nil {
				rig.Failf("unknown row %q", name)
			}
			rig.Scope(func() {
				c := w.Up("--osd-size", "8GiB")
				rows[name](bench{c, c.Mount(), *files, *rounds})
			})
		}
	}, func(p rig.Peer) {
		p.Up()
		fmt.Print("CephFS: ")
		bench{dir: p.Dir + "/mnt-a", files: *files, rounds: *rounds}.remove()
	})
}

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

func p99(list []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(list))[len(list)*99/100]
}

func take(dir string, n int) string {
	path := fmt.Sprint(dir, "/.snap/", n)
	rig.Must(os.Mkdir(path, 0o755))
	return path
}

func fileName(dir string, i int) string { return fmt.Sprint(dir, "/", i/perDir, "/", i) }

// fill writes a durable tree. Files beyond 8 KiB end in a hole.
func (b bench) fill(name string, size int64) (dir string) {
	dir, data := b.dir+"/"+name, bytes.Repeat([]byte("x"), int(min(size, 8192)))
	var dirs errgroup.Group
	dirs.SetLimit(16)
	for first := 0; first < b.files; first += perDir {
		dirs.Go(func() error {
			err := os.MkdirAll(filepath.Dir(fileName(dir, first)), 0o755)
			for i := first; i < min(first+perDir, b.files) && err == nil; i++ {
				if err = os.WriteFile(fileName(dir, i), data, 0o644); err == nil && size > 8192 {
					err = os.Truncate(fileName(dir, i), size)
				}
			}
			return err
		})
	}
	rig.Must(dirs.Wait())
	b.sync()
	return dir
}

func (b bench) sync() {
	rig.Run("sync", b.dir)
	if b.Capstan != "" {
		rig.Run(b.Capstan, "sync", b.dir)
	}
}

func (b bench) takeAndDiff() {
	other := rig.Get(os.MkdirTemp(b.dir, ""))
	fmt.Printf("the cluster's first snapshot, of an empty directory, takes %v\n", timed(func() { take(other, 0) }))
	dir := b.fill("tree", 0)
	time.Sleep(15*time.Second + time.Duration(b.files)*50*time.Microsecond) // until the mount has released its caps
	first := timed(func() { take(dir, -1) })
	var takes, diffs []time.Duration
	for round := range b.rounds {
		var before string
		takes = append(takes, timed(func() { before = take(dir, 2*round) }))
		for range 100 {
			rig.Must(os.WriteFile(fileName(dir, rand.IntN(b.files)), []byte("changed"), 0o644))
		}
		after := take(dir, 2*round+1)
		diffs = append(diffs, timed(func() { rig.Run(b.Capstan, "snap", "diff", before, after) }))
	}
	fmt.Printf("%d files: the first snapshot takes %v, a later one %v; the diff of 100 changes %v\n", b.files, first, rig.Median(takes), rig.Median(diffs))
}

// pause finds each writer's longest write during each snapshot, and during as many periods without one.
func (b bench) pause() {
	var longest [8]atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	for i := range longest {
		f, data := rig.Get(os.Create(fmt.Sprint(b.Mount(), "/", i))), bytes.Repeat([]byte("x"), 128<<10)
		writers.Go(func() {
			for tick := time.Tick(25 * time.Millisecond); !stop.Load(); <-tick { // 5 MiB/s, so that the OSDs keep up
				took := timed(func() { rig.Get(f.Write(data)) })
				longest[i].Store(max(longest[i].Load(), int64(took)))
			}
			rig.Must(f.Close())
		})
	}
	var pauses [2][]time.Duration
	for n := range 20 * b.rounds {
		if n%2 == 1 {
			take(b.dir, n)
		}
		time.Sleep(200 * time.Millisecond)
		for i := range longest {
			pauses[n%2] = append(pauses[n%2], time.Duration(longest[i].Swap(0)))
		}
	}
	stop.Store(true)
	writers.Wait()
	fmt.Printf("pause of eight writers, p99: %v with a snapshot, %v without\n", p99(pauses[1]), p99(pauses[0]))
}

// compare alternates between the two cases, and prints the medians.
func (b bench) compare(what string, measure func(round int, snapshots bool) time.Duration) {
	var without, with []time.Duration
	for round := range b.rounds {
		without, with = append(without, measure(round, false)), append(with, measure(round, true))
	}
	x, y := rig.Median(with), rig.Median(without)
	fmt.Printf("%s: %v with, %v without, ratio %.2f\n", what, x, y, float64(x)/float64(y))
}

func (b bench) remove() {
	b.compare("rm -r below a snapshot, per file", func(round int, snapshot bool) time.Duration {
		dir := b.fill(fmt.Sprint(round, snapshot, "/tree"), 8192)
		if snapshot {
			take(filepath.Dir(dir), 0)
		}
		time.Sleep(2 * time.Second)
		return timed(func() {
			rig.Run("rm", "-r", dir)
			b.sync()
		}) / time.Duration(b.files)
	})
}

func (b bench) overwrite() {
	const size, writes = 64 << 20, 512
	var snap string
	b.compare("first overwrite of 4 KiB and fdatasync", func(round int, snapshot bool) time.Duration {
		dir := rig.Get(os.MkdirTemp(b.dir, ""))
		f, data := rig.Get(os.Create(dir+"/f")), bytes.Repeat([]byte("x"), size)
		rig.Get(f.Write(data))
		rig.Must(f.Sync())
		if snapshot {
			snap = take(dir, round)
		}
		time.Sleep(time.Second)
		var times []time.Duration
		for _, block := range rand.Perm(size / 4096)[:writes] {
			times = append(times, timed(func() {
				rig.Get(f.WriteAt(data[:4096], int64(block)*4096))
				rig.Must(unix.Fdatasync(int(f.Fd())))
			}))
		}
		rig.Must(f.Close())
		return rig.Median(times)
	})
	fmt.Printf("kept for each: %.0f bytes\n", rig.Numbers(`"kept_bytes": *(\d+)`, rig.Run(b.Capstan, "snap", "du", "--json", snap))[0]/writes)
}

func (b bench) clone() {
	for _, size := range []int64{100, 8192, 1 << 30} {
		snap := take(b.fill(fmt.Sprint(size), size), 0)
		var times []time.Duration
		for round := range b.rounds {
			times = append(times, timed(func() { b.Run("snap", "clone", snap, fmt.Sprint(b.dir, "/", size, "-", round)) }))
		}
		fmt.Printf("clone of files of %d bytes: %.0f a second\n", size, float64(b.files)/rig.Median(times).Seconds())
	}
}

// trim times durable writes before and while the space of a deleted snapshot returns.
func (b bench) trim() {
	dir := b.fill("trimmed/tree", 8192)
	snap := take(filepath.Dir(dir), 0)
	for i := range b.files {
		rig.Must(os.WriteFile(fileName(dir, i), nil, 0o644))
	}
	b.sync()
	f := rig.Get(os.OpenFile(b.dir+"/probe", os.O_WRONLY|os.O_CREATE|unix.O_DSYNC, 0o644))
	data := make([]byte, 4096)
	writeUntil := func(end time.Time) (times []time.Duration) {
		for time.Now().Before(end) && strings.Contains(b.Run("snap", "ls"), "/.snap/") {
			for range 100 {
				times = append(times, timed(func() { rig.Get(f.WriteAt(data, 1<<20)) }))
				time.Sleep(2 * time.Millisecond)
			}
		}
		return times
	}
	rig.Must(os.Remove(snap))
	begins := time.Now().Add(30 * time.Second) // twice session_validity
	time.Sleep(15 * time.Second)               // until the directories are stored
	before, during := writeUntil(begins), writeUntil(begins.Add(time.Hour))
	rig.Must(f.Close())
	if len(during) == 0 {
		rig.Failf("trimming ended too soon to measure: use more -files")
	}
	fmt.Printf("trimming %.0f files a second: durable write, median and p99: %v and %v during it, %v and %v before\n",
		float64(b.files)/time.Since(begins).Seconds(), rig.Median(during), p99(during), rig.Median(before), p99(before))
}

// many works in a directory, and on a file, that have changed before each of 1000 snapshots.
func (b bench) many() {
	data := make([]byte, 8192)
	dirs := map[bool]string{false: b.dir + "/plain", true: b.dir + "/snapshots"}
	for snapshots, dir := range dirs {
		rig.Must(os.Mkdir(dir, 0o755))
		for n := range 1000 {
			rig.Must(os.WriteFile(dir+"/old", data, 0o644))
			if snapshots {
				take(dir, n)
			}
		}
	}
	const calls = 100
	b.rounds *= 10 // short rounds meet the same state of the machine
	perCall := func(work func(dir string)) func(int, bool) time.Duration {
		return func(_ int, snapshots bool) time.Duration {
			return timed(func() { work(dirs[snapshots]) }) / calls
		}
	}
	b.compare("beside 1000 snapshots: create, write, read and remove", perCall(func(dir string) {
		for i := range calls {
			rig.Must(os.WriteFile(fmt.Sprint(dir, "/", i), data, 0o644))
		}
		b.sync()
		for i := range calls {
			rig.Get(os.ReadFile(fmt.Sprint(dir, "/", i)))
			rig.Must(os.Remove(fmt.Sprint(dir, "/", i)))
		}
		b.sync()
	}))
	aligned := rig.Get(unix.Mmap(-1, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_ANON|unix.MAP_PRIVATE))
	repeat := func(flags int, call func(*os.File, []byte, int64) (int, error)) func(string) {
		return func(dir string) {
			f := rig.Get(os.OpenFile(dir+"/old", flags, 0))
			for range calls {
				rig.Get(call(f, aligned, 0))
			}
			rig.Must(f.Close())
		}
	}
	b.compare("a file in 1000 snapshots: durable write", perCall(repeat(os.O_WRONLY|unix.O_DSYNC, (*os.File).WriteAt)))
	b.compare("a file in 1000 snapshots: direct read", perCall(repeat(unix.O_DIRECT, (*os.File).ReadAt)))
	rig.Must(unix.Munmap(aligned))
}

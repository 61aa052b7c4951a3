// Package dataset measures a training job's reads of shuffled small files: with the Python package,
// with open and read from 32 threads, and one file at a time.
//
// The mounts are at the far end of a delay link. Each run starts on new ones, so the client's caches
// are cold and the servers' are warm. On other file systems than Capstan, the package uses threads.
package dataset

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/bench/internal/delaylink"
	"github.com/capstan-fs/capstan/bench/internal/rig"
)

const (
	classes    = 20
	smallBytes = 4096
	// objectBytes are too many to be inline, and too few to be limited by TCP's window.
	objectBytes = 8192
	largeBytes  = 110_000
	// cachedFiles fit a client's cache. The default dataset does not, like a real one.
	cachedFiles = 4096
)

// run is one epoch. Its method is one of python/bench/epoch.py.
type run struct {
	Method string        `json:"method"`
	Size   int           `json:"size"`
	Cached bool          `json:"cached"`
	RTT    time.Duration `json:"rtt_ns"`
}

type result struct {
	run
	Samples    float64 `json:"samples"`
	Seconds    float64 `json:"seconds"`
	CPUSeconds float64 `json:"cpu_seconds"` // of the reader and its mount
}

// Compare is the sub-command dataset.
func Compare() {
	files := rig.Count("n", 16384, "files of 4 KiB; there are an eighth as many of each other size")
	limit := flag.Duration("cap", 2*time.Second, "`time` after which a run starts no further batch")
	only := flag.String("only", "cpu,trips,rate", "comma-separated `kinds` of rows")
	onlySize := flag.Int("size", 0, "only the rows for samples of these `bytes`: 4096, 8192 or 110000")
	lineup := rig.SetupLineup("capstan")
	selected := selectRows(rig.List(*only), *onlySize)
	rig.Must(os.Setenv("CAPSTAN_MOUNT_OPTS", "batch"))
	s := site{link: delaylink.New(), python: rig.Source() + "/python", limit: *limit,
		files: map[int]int{smallBytes: *files, objectBytes: (*files + 7) / 8, largeBytes: (*files + 7) / 8}}
	results := make([][]result, len(lineup.Names))
	lineup.Alternate(func(i int, p rig.Peer) {
		s.peer = p
		s.link.SetRTT(0)
		for _, size := range []int{smallBytes, objectBytes, largeBytes} {
			if slices.ContainsFunc(selected, func(r row) bool { return r.other.Size == size }) {
				s.write(size)
			}
		}
		raw := rig.Get(os.OpenFile(lineup.File(i, ".json"), os.O_WRONLY|os.O_APPEND, 0))
		for _, r := range runsOf(selected) {
			got := s.measure(r, s.limit)
			fmt.Fprintf(os.Stderr, "  %+v\n", got)
			results[i] = append(results[i], got)
			rig.Must(json.NewEncoder(raw).Encode(got))
		}
		s.link.SetRTT(0)
		rig.Must(raw.Close())
	})
	lineup.Report(func(w io.Writer) error {
		_, err := io.WriteString(w, table(selected, lineup.Names, results))
		return err
	})
}

func selectRows(kinds []string, size int) []row {
	for _, kind := range kinds {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.kind == kind }) {
			rig.Failf("-only has %q: choose among cpu, trips and rate", kind)
		}
	}
	selected := slices.DeleteFunc(slices.Clone(rows), func(r row) bool {
		return !slices.Contains(kinds, r.kind) || size != 0 && r.other.Size != size
	})
	if len(selected) == 0 {
		rig.Failf("no row of those kinds has samples of %d bytes", size)
	}
	return selected
}

// site is a running peer.
type site struct {
	peer   rig.Peer
	link   *delaylink.Link
	python string      // the directory of the package
	files  map[int]int // by size
	limit  time.Duration
}

// write creates a dataset and reads it once, so that no measured run has to set access times.
func (s site) write(size int) {
	root, data := fmt.Sprint(s.peer.Dir, "/mnt-a/", size), make([]byte, size)
	rig.Get(rand.NewChaCha8([32]byte{}).Read(data))
	var writers errgroup.Group
	for class := range classes {
		dir := fmt.Sprint(root, "/c", class)
		rig.Must(os.MkdirAll(dir, 0o755))
		writers.Go(func() error {
			for i := class; i < s.files[size]; i += classes {
				if err := os.WriteFile(fmt.Sprint(dir, "/s", i), data, 0o644); err != nil {
					return err
				}
			}
			return nil
		})
	}
	rig.Must(writers.Wait())
	rig.Run("sync", "-f", root)
	s.measure(run{Method: "package", Size: size}, time.Hour)
}

func (s site) measure(r run, limit time.Duration) result {
	s.link.SetRTT(r.RTT)
	rig.Run(s.link.Far("env", "CLIENT_ADDRESS="+delaylink.FarAddress, s.peer.Script, "remount", s.peer.Dir)...)
	files, epochsBefore := s.files[r.Size], "0"
	if r.Cached {
		files, epochsBefore = min(files, cachedFiles), "2"
	}
	out := rig.Run("env", "PYTHONPATH="+s.python+"/src", "python3", "-B", s.python+"/bench/epoch.py",
		fmt.Sprint(s.peer.Dir, "/mnt-b/", r.Size), r.Method, fmt.Sprint(files), fmt.Sprint(classes), fmt.Sprint(r.Size),
		strings.TrimSpace(rig.Read(s.peer.Dir+"/pids/mnt-b")), epochsBefore, fmt.Sprint(limit.Seconds()))
	got := result{run: r}
	rig.Must(json.Unmarshal([]byte(out), &got))
	return got
}

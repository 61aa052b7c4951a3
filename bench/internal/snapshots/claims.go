package snapshots

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// group gives eight writers a mount and a directory each. It compares the longest write of the first
// during a snapshot of all eight with that during a single one: of its directory, or of their parent.
func (b bench) group() {
	var longest atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	var dirs []string
	for i := range 8 {
		dirs = append(dirs, fmt.Sprint(b.dir, "/", i))
		rig.Must(os.Mkdir(dirs[i], 0o755))
		f, data := rig.Get(os.Create(fmt.Sprint(b.Mount(), "/", i, "/log"))), bytes.Repeat([]byte("x"), 4<<10)
		writers.Go(func() {
			for tick := time.Tick(2 * time.Millisecond); !stop.Load(); <-tick {
				took := timed(func() { rig.Get(f.Write(data)) })
				if i == 0 {
					longest.Store(max(longest.Load(), int64(took)))
				}
			}
			rig.Must(f.Close())
		})
	}
	b.rounds *= 10
	taken := 0
	pauseAgainst := func(single string) func(int, bool) time.Duration {
		return func(_ int, group bool) time.Duration {
			roots := []string{single}
			if group {
				roots = dirs
			}
			taken++
			longest.Store(0)
			rig.Run(append([]string{b.Capstan, "snap", "create", fmt.Sprint(taken)}, roots...)...)
			time.Sleep(100 * time.Millisecond)
			return time.Duration(longest.Load())
		}
	}
	b.compare("pause with a group of eight, against one of its directories", pauseAgainst(dirs[0]))
	b.compare("pause with a group of eight, against their parent", pauseAgainst(b.dir))
	stop.Store(true)
	writers.Wait()
}

// claim makes and mounts a volume: an empty one, and one that is a snapshot of many files.
func (b bench) claim() {
	snap := strings.TrimPrefix(take(b.fill("tree", 0), 0), b.dir)
	b.rounds *= 5
	b.compare(fmt.Sprintf("a mounted volume, with a snapshot of %d files", b.files), func(round int, ofSnapshot bool) time.Duration {
		name := fmt.Sprintf("v%d-%t", round, ofSnapshot)
		args := []string{"volume", "create", name, "--size", "1GiB", "--json"}
		if ofSnapshot {
			args = []string{"volume", "adopt", name, snap, "--json"}
		}
		var took time.Duration
		rig.Scope(func() {
			took = timed(func() {
				var made struct{ Path string }
				rig.Must(json.Unmarshal([]byte(b.Run(args...)), &made))
				rig.Get(os.Stat(b.Mount("--subdir", made.Path)))
			})
		})
		return took
	})
}

package ranks

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// Freeze measures how long a directory stands still while it moves from rank to rank, with a mount
// that holds caps of all its files and works in it. Then it measures the longest wait while the file
// system loses a rank, gains one that takes half of the subdirectories, and loses it again.
func Freeze() {
	files := rig.Count("files", 10_000, "inodes below the directory, 100 in each of its directories")
	rounds := rig.Count("rounds", 5, "hand-overs each way")
	held := flag.Bool("held", true, "stat every file before each hand-over, so that the mount holds caps of all")
	c := rig.Setup().Up("--ranks", "2")
	mnt, _ := c.MountForeground()
	// The kernel of the mount that pins keeps its own work in the directory waiting meanwhile.
	via, _ := c.MountForeground()
	rig.Must(os.Mkdir(mnt+"/probe", 0o755))
	awaitPin(mnt+"/probe", 1)
	top, dirs := mnt+"/freeze", max(1, *files/100)

	paths := populate(top, dirs)
	var total, longest []time.Duration
	for r := range 2 * *rounds {
		for i := 0; *held && i < len(paths); i++ {
			rig.Get(os.Stat(paths[i]))
		}
		stop := probe(top, 1, 1)
		time.Sleep(200 * time.Millisecond)
		began := time.Now()
		rig.Must(pin(via+"/freeze", []int{1, -1}[r%2]))
		total, longest = append(total, time.Since(began)), append(longest, stop())
		fmt.Printf("%-4s %8.1f ms in all, a create waited %8.1f ms\n", []string{"pin", "back"}[r%2], ms(total[r]), ms(longest[r]))
	}
	fmt.Printf("median of %d: %.1f ms in all, a create waited %.1f ms (%d inodes, caps held: %v)\n",
		len(total), ms(rig.Median(total)), ms(rig.Median(longest)), dirs*100, *held)

	active := regexp.MustCompile(`(?m)^rank.* active `)
	for _, ranks := range []int{1, 2, 1} {
		populate(top, dirs)
		stop, began := probe(top, dirs, 8), time.Now()
		c.Run("fs", "set", "ranks", fmt.Sprint(ranks))
		rig.Await(10*time.Minute, func() error {
			if status := c.Run("fs", "status"); len(active.FindAllString(status, -1)) != ranks {
				return fmt.Errorf("want %d active ranks:\n%s", ranks, status)
			}
			return nil
		})
		for i := 0; ranks == 2 && i < dirs; i += 2 {
			rig.Must(pin(fmt.Sprintf("%s/freeze/d%03d", via, i), 1))
		}
		fmt.Printf("step %d: %.1f s, a create waited %.1f ms at most\n", ranks, time.Since(began).Seconds(), ms(stop()))
	}
	printFreezes(c)
}

func populate(top string, dirs int) (paths []string) {
	for i := range dirs {
		dir := fmt.Sprintf("%s/d%03d", top, i)
		rig.Must(os.MkdirAll(dir, 0o755))
		for j := range 99 {
			paths = append(paths, fmt.Sprintf("%s/f%02d", dir, j))
			rig.Must(os.WriteFile(paths[len(paths)-1], []byte("x"), 0o644))
		}
	}
	return paths
}

// probe creates and removes files in the first dirs directories, in turns. stop returns the longest
// time that one such pair took.
func probe(top string, dirs, workers int) (stop func() time.Duration) {
	var all sync.WaitGroup
	var stopped atomic.Bool
	longest := make([]time.Duration, workers)
	for w := range workers {
		all.Go(func() {
			for n := w; !stopped.Load(); n += workers {
				path, began := fmt.Sprintf("%s/d%03d/probe%d", top, n%dirs, w), time.Now()
				rig.Must(os.WriteFile(path, nil, 0o644))
				rig.Must(os.Remove(path))
				longest[w] = max(longest[w], time.Since(began))
			}
		})
	}
	return func() time.Duration {
		stopped.Store(true)
		all.Wait()
		return slices.Max(longest)
	}
}

func ms(d time.Duration) float64 { return float64(d) / 1e6 }

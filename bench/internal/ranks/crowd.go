package ranks

import (
	"flag"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// worker is one mount's.
type worker struct {
	made  []int            // by second
	worst [2]time.Duration // before the directory is spread, and after
}

// Crowd creates files in one directory through several mounts, and meanwhile spreads it over three
// ranks. It prints the creates of each second, and the longest wait before and after.
func Crowd() {
	mounts := rig.Count("mounts", 8, "mounts, each with one worker")
	at := flag.Duration("at", 30*time.Second, "when ceph.dir.pin.shared is set")
	whole := flag.Duration("for", 50*time.Second, "how long files are made")
	w := rig.Setup()
	if *at < 0 || *at+time.Second > *whole {
		rig.Failf("-for must be at least a second longer than -at")
	}
	c := w.Up("--ranks", "3", "--mds-balance=false")
	dirs := make([]string, *mounts+1)
	for i := range dirs {
		mnt, _ := c.MountForeground()
		dirs[i] = mnt + "/all"
	}
	rig.Must(os.Mkdir(dirs[0], 0o755))
	begin := time.Now()
	workers := make([]worker, *mounts)
	var all sync.WaitGroup
	for i, dir := range dirs[1:] {
		all.Go(func() { rig.Must(workers[i].work(fmt.Sprint(dir, "/w", i, "."), begin, *at, *whole)) })
	}
	time.Sleep(time.Until(begin.Add(*at)))
	rig.Must(unix.Setxattr(dirs[0], "ceph.dir.pin.shared", []byte("1"), 0))
	all.Wait()
	report(workers, int(at.Seconds()))
	printFreezes(c)
}

// work makes one file after the other until the time is over.
func (w *worker) work(prefix string, begin time.Time, at, whole time.Duration) error {
	w.made = make([]int, int(whole.Seconds())+1)
	for n := 0; ; n++ {
		since := time.Since(begin)
		if since >= whole {
			return nil
		}
		f, err := os.Create(fmt.Sprint(prefix, n))
		if err == nil {
			err = f.Close()
		}
		if err != nil {
			return err
		}
		end, after := time.Since(begin), 0
		if end > at {
			after = 1
		}
		w.worst[after] = max(w.worst[after], end-since)
		w.made[min(int(end.Seconds()), len(w.made)-1)]++
	}
}

func report(workers []worker, at int) {
	made := make([]int, len(workers[0].made)-1)
	var worst [2]time.Duration
	for _, w := range workers {
		for i := range made {
			made[i] += w.made[i]
		}
		worst[0], worst[1] = max(worst[0], w.worst[0]), max(worst[1], w.worst[1])
	}
	mean := func(list []int) int { return rig.Sum(list) / max(len(list), 1) }
	fmt.Println("files each second:", made)
	fmt.Printf("before  %d files/s, longest wait %d ms\n", mean(made[:at]), worst[0].Milliseconds())
	fmt.Printf("after   %d files/s, %d in the worst second, longest wait %d ms\n", mean(made[at:]), slices.Min(made[at:]), worst[1].Milliseconds())
}

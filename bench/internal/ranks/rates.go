// Package ranks measures real clusters with several ranks. Where all ranks share two cores there is
// nothing to win, so only ratios mean something.
package ranks

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// series is one operation on one number of ranks, by round.
type series struct{ rate, cpu []float64 } // per second; µs for each

// Rates has four workers create files in private directories on 1, 2 and 4 ranks, and stat them
// through another mount, in alternating rounds. CPU time is that of all processes of the program.
func Rates() {
	files := rig.Count("files", 500, "files of each worker in a round")
	rounds := rig.Count("rounds", 5, "rounds; the median counts")
	c := rig.Setup().Up("--ranks", "4")
	mnt, _ := c.MountForeground()
	other, _ := c.MountForeground()
	const workers = 4
	counts := []int{1, 2, 4}
	for _, ranks := range counts {
		for w := range workers {
			dir := fmt.Sprintf("%s/%d-%d", mnt, ranks, w)
			rig.Must(os.Mkdir(dir, 0o755))
			if w%ranks != 0 {
				awaitPin(dir, w%ranks)
			}
		}
	}
	creates, stats := make([]series, len(counts)), make([]series, len(counts))
	for round := range *rounds {
		for i, ranks := range counts {
			measure := func(s *series, mount string, do func(path string)) {
				var all sync.WaitGroup
				before, began := programCPU(c.Capstan), time.Now()
				for w := range workers {
					all.Go(func() {
						for n := range *files {
							do(fmt.Sprintf("%s/%d-%d/%d.%d", mount, ranks, w, round, n))
						}
					})
				}
				all.Wait()
				n := float64(*files * workers)
				s.rate = append(s.rate, n/time.Since(began).Seconds())
				s.cpu = append(s.cpu, float64((programCPU(c.Capstan)-before).Microseconds())/n)
			}
			measure(&creates[i], mnt, func(path string) {
				rig.Must(rig.Get(os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY, 0o644)).Close())
			})
			measure(&stats[i], other, func(path string) { rig.Get(os.Lstat(path)) })
		}
	}
	fmt.Println("| | creates/s | of the first | CPU each | stats/s | of the first | CPU each |\n|---|---|---|---|---|---|---|")
	for i, ranks := range counts {
		cells := func(all []series) string {
			rate := rig.Median(all[i].rate)
			return fmt.Sprintf("%.0f | %.2f | %.0f us", rate, rate/rig.Median(all[0].rate), rig.Median(all[i].cpu))
		}
		fmt.Printf("| %d-ranks | %s | %s |\n", ranks, cells(creates), cells(stats))
	}
}

// programCPU is what all running processes of a program have used so far.
func programCPU(exe string) (sum time.Duration) {
	for _, dir := range rig.Get(filepath.Glob("/proc/[0-9]*")) {
		if path, err := os.Readlink(dir + "/exe"); err == nil && path == exe {
			user, system, _ := rig.ProcessCPU(rig.Get(strconv.Atoi(filepath.Base(dir)))) // 0 if it has ended
			sum += user + system
		}
	}
	return sum
}

func pin(dir string, rank int) error {
	return os.NewSyscallError("pin "+dir, unix.Setxattr(dir, "ceph.dir.pin", []byte(strconv.Itoa(rank)), 0))
}

// awaitPin is pin for a rank that may still be starting.
func awaitPin(dir string, rank int) { rig.Await(time.Minute, func() error { return pin(dir, rank) }) }

package lean

import (
	"io/fs"
	"os"
	"path"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Cores returns how many processors this process may use. A cgroup can limit it to a fraction of one.
func Cores() float64 { return limitCores(os.DirFS("/"), float64(runtime.NumCPU())) }

// limitCores applies the quotas of the process's cgroup and of its ancestors. A container sees only
// some of those, so a file that is missing or has no number sets no limit.
func limitCores(root fs.FS, cores float64) float64 {
	for _, line := range words(root, "proc/self/cgroup") {
		fields := strings.SplitN(line, ":", 3)
		mount, files := "sys/fs/cgroup", []string{"cpu.max"}
		switch {
		case len(fields) < 3:
			continue
		case slices.Contains(strings.Split(fields[1], ","), "cpu"):
			mount, files = "sys/fs/cgroup/cpu", []string{"cpu.cfs_quota_us", "cpu.cfs_period_us"}
		case fields[1] != "":
			continue
		}
		for dir := path.Join(mount, fields[2]); strings.HasPrefix(dir, mount); dir = path.Dir(dir) {
			if limit := quota(root, dir, files); limit > 0 {
				cores = min(cores, limit)
			}
		}
	}
	return cores
}

// quota divides the first number in the files by the second, or returns 0.
func quota(root fs.FS, dir string, files []string) float64 {
	var numbers []float64
	for _, file := range files {
		for _, word := range words(root, path.Join(dir, file)) {
			n, err := strconv.ParseFloat(word, 64)
			if err != nil || n <= 0 {
				return 0
			}
			numbers = append(numbers, n)
		}
	}
	if len(numbers) != 2 {
		return 0
	}
	return numbers[0] / numbers[1]
}

func words(root fs.FS, file string) []string {
	text, err := fs.ReadFile(root, file)
	if err != nil {
		return nil
	}
	return strings.Fields(string(text))
}

// rereadAfter is the CPU time after which a BusyClock looks for a new limit.
const rereadAfter = 20 * time.Millisecond

// BusyClock runs while the process works. It is the CPU time, but runs faster under a limit of less
// than one processor. So it keeps up with real time when the process uses all that it may.
type BusyClock struct {
	used, busy time.Duration
	share      float64
	readAt     time.Time
	usedAtRead time.Duration
}

// Now reads the clock. It is not safe for concurrent use.
func (c *BusyClock) Now() time.Duration {
	used := cpuTime()
	if c.share == 0 || used-c.usedAtRead >= rereadAfter && time.Since(c.readAt) >= time.Second {
		c.share = min(Cores(), 1)
		c.readAt, c.usedAtRead = time.Now(), used
	}
	c.busy += time.Duration(float64(used-c.used) / c.share)
	c.used = used
	return c.busy
}

package fsbench

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// cpuTimes are those of the control group, under the key 0, and of the kernel's threads by pid.
type cpuTimes map[int]time.Duration

func (b *bench) readCPU() (cpuTimes, error) {
	group, err := rig.GroupCPU(b.cpuFile)
	times := cpuTimes{0: group}
	if err != nil || !b.kernelThreads {
		return times, err
	}
	children, err := os.ReadFile("/proc/2/task/2/children") // of kthreadd
	if err != nil {
		return nil, fmt.Errorf("list the kernel's threads: %w", err)
	}
	for _, child := range strings.Fields(string(children)) {
		pid, err := strconv.Atoi(child)
		if err != nil {
			return nil, fmt.Errorf("list the kernel's threads: %w", err)
		}
		if user, system, err := rig.ProcessCPU(pid); err == nil { // it may have ended
			times[pid] = user + system
		}
	}
	return times, nil
}

func (now cpuTimes) since(earlier cpuTimes) (sum time.Duration) {
	for pid, used := range now {
		sum += used - earlier[pid]
	}
	return sum
}

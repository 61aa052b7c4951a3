package main

import (
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// idleShare is the share of a core that a process must use to count as working. Daemons that
	// only exchange heartbeats and answer a polling test stay below it.
	idleShare = 0.05
	// idleSamples is the number of periods before a time-out that are judged.
	idleSamples = 5
)

// idleBefore watches the descendants of a supervisor until timedOut or ended is closed. It reports
// whether there was a time-out before which none of them worked. Such a test was not slow: it
// waited for something that did not come.
func idleBefore(supervisor int, period time.Duration, timedOut, ended <-chan struct{}) bool {
	tick := time.NewTicker(period)
	defer tick.Stop()
	processes := newFamily(supervisor)
	samples := []cpuSample{{at: time.Now()}}
	for {
		select {
		case <-tick.C:
			samples = append(samples, sampleCPU(processes.members()))
			samples = samples[max(0, len(samples)-idleSamples-1):]
		case <-timedOut:
			return wereIdle(samples)
		case <-ended:
			return closed(timedOut) && wereIdle(samples)
		}
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// cpuSample holds the CPU time that each process had used at one moment.
type cpuSample struct {
	at   time.Time
	used map[int]time.Duration
}

func sampleCPU(pids []int) cpuSample {
	sample := cpuSample{at: time.Now(), used: map[int]time.Duration{}}
	for _, pid := range pids {
		// The clock of clock_getcpuclockid(3). /proc/PID/stat can wait for a process on a dead mount.
		clock := int32(^pid<<3 | 2)
		var used unix.Timespec
		if unix.ClockGettime(clock, &used) == nil { // or else it has just ended
			sample.used[pid] = time.Duration(used.Nano())
		}
	}
	return sample
}

func wereIdle(samples []cpuSample) bool {
	if len(samples) < 2 {
		return false
	}
	first := samples[0]
	span := samples[len(samples)-1].at.Sub(first.at)
	for _, sample := range samples[1:] {
		for pid, used := range sample.used {
			if (used - first.used[pid]).Seconds() >= idleShare*span.Seconds() {
				return false
			}
		}
	}
	return true
}

// idleMeter tells from /proc/stat how busy the cores were since it last looked.
type idleMeter struct{ idleTicks, allTicks uint64 }

// hadSpareTime reports whether the cores were idle for a quarter of the time. Without /proc/stat,
// they never are.
func (m *idleMeter) hadSpareTime() bool {
	const idleColumn = 4
	stat, err := os.ReadFile("/proc/stat")
	if err != nil {
		return false
	}
	line, _, _ := strings.Cut(string(stat), "\n")
	before := *m
	*m = idleMeter{}
	for column, field := range strings.Fields(line) {
		ticks, err := strconv.ParseUint(field, 10, 64)
		if err != nil {
			continue // the line's label
		}
		m.allTicks += ticks
		if column == idleColumn {
			m.idleTicks = ticks
		}
	}
	return before.allTicks > 0 && 4*(m.idleTicks-before.idleTicks) > m.allTicks-before.allTicks
}

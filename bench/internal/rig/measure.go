package rig

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// Median returns the middle value, or the upper of the two.
func Median[T cmp.Ordered](values []T) T { return slices.Sorted(slices.Values(values))[len(values)/2] }

// Numbers returns the first group of each match in a program's output.
func Numbers(pattern, text string) (found []float64) {
	for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
		found = append(found, Get(strconv.ParseFloat(match[1], 64)))
	}
	return found
}

// Read returns a file's text.
func Read(path string) string { return string(Get(os.ReadFile(path))) }

// ProcessCPU returns the time that a process has run in user and in system mode.
func ProcessCPU(pid int) (user, system time.Duration, err error) {
	const tick = 10 * time.Millisecond // USER_HZ is 100
	stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	if err != nil {
		return 0, 0, err
	}
	fields := strings.Fields(string(stat[bytes.LastIndexByte(stat, ')')+1:]))
	_, err = fmt.Sscan(fields[11]+" "+fields[12], &user, &system)
	return user * tick, system * tick, err
}

// CountCPU moves this process, and so the children that it starts later, into a new control group.
// It returns the file for GroupCPU.
func CountCPU() string {
	root, counter, own := "/sys/fs/cgroup/cpuacct", "/cpuacct.usage", `(?m)\bcpuacct\b[^:]*:(.*)`
	if _, err := os.Stat(root); err != nil {
		root, counter, own = "/sys/fs/cgroup", "/cpu.stat", `(?m)^0::(.*)`
	}
	previous := regexp.MustCompile(own).FindStringSubmatch(Read("/proc/self/cgroup"))
	if previous == nil {
		Failf("no control group counts CPU time: mount cgroup v2, or cpuacct of v1")
	}
	join := func(dir string) error { return os.WriteFile(dir+"/cgroup.procs", []byte("0"), 0) }
	group := fmt.Sprint(root, "/capstan-bench-", os.Getpid())
	Must(os.Mkdir(group, 0o755))
	Defer(func() error {
		err := join(root + previous[1])
		if os.Remove(group) == nil {
			return err
		}
		time.Sleep(2 * time.Second) // killed daemons take a moment
		return errors.Join(err, os.Remove(group))
	})
	Must(join(group))
	return group + counter
}

// GroupCPU reads a control group's CPU counter, of cgroup v1 or v2. Without a file it is zero.
func GroupCPU(file string) (time.Duration, error) {
	if file == "" {
		return 0, nil
	}
	data, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	text, v2 := strings.CutPrefix(string(data), "usage_usec ")
	var used time.Duration
	if _, err := fmt.Sscan(text, &used); err != nil {
		return 0, fmt.Errorf("CPU time in %s: %w", file, err)
	}
	if v2 {
		used *= time.Microsecond
	}
	return used, nil
}

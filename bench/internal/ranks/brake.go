package ranks

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// quotaMicros is the shortest CPU quota that Linux allows.
const quotaMicros = 1000

// brake is a control group that limits the CPU time of one process.
type brake struct {
	pid          int
	group        string
	periodMicros int
	v1           bool
}

// newBrake moves a process into a new group, until the end of the Scope.
func newBrake(pid string, percent int) brake {
	b := brake{pid: rig.Get(strconv.Atoi(pid)), periodMicros: quotaMicros * 100 / percent}
	root, own := "/sys/fs/cgroup", `(?m)^0::(.*)`
	if _, err := os.Stat(root + "/cpu/cpu.cfs_quota_us"); err == nil {
		root, own, b.v1 = root+"/cpu", `(?m)\bcpu\b[^:]*:(.*)`, true
	}
	previous := regexp.MustCompile(own).FindStringSubmatch(rig.Read("/proc/" + pid + "/cgroup"))
	if previous == nil {
		rig.Failf("no control group limits CPU time: mount cgroup v2, or cpu of v1")
	}
	b.group = root + "/capstan-bench-rank-" + pid
	rig.Must(os.Mkdir(b.group, 0o755))
	rig.Defer(func() error {
		return errors.Join(os.WriteFile(root+previous[1]+"/cgroup.procs", []byte(pid), 0), os.Remove(b.group))
	})
	b.write("cgroup.procs", pid)
	return b
}

func (b brake) write(file, text string) { rig.Must(os.WriteFile(b.group+"/"+file, []byte(text), 0)) }

func (b brake) set(on bool) {
	switch {
	case b.v1 && on:
		b.write("cpu.cfs_period_us", strconv.Itoa(b.periodMicros))
		b.write("cpu.cfs_quota_us", strconv.Itoa(quotaMicros))
	case b.v1:
		b.write("cpu.cfs_quota_us", "-1")
	case on:
		b.write("cpu.max", fmt.Sprint(quotaMicros, b.periodMicros))
	default:
		b.write("cpu.max", "max")
	}
}

// cpu reads the process's clock, as clock_getcpuclockid(3) names it. The ticks in /proc are too coarse.
func (b brake) cpu() time.Duration {
	const scheduledTime = 2
	var used unix.Timespec
	rig.Must(os.NewSyscallError("clock_gettime", unix.ClockGettime(^int32(b.pid)<<3|scheduledTime, &used)))
	return time.Duration(used.Nano())
}

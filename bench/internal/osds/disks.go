package osds

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// disks names the directories of the local file and of the synced files. With emulated disks, OSD i
// is in osds/i.
type disks struct {
	raw, osds string
	copies    []string
}

func newDisks(dir, each, shared string) disks {
	dir = rig.TempDir(dir, "disks")
	switch {
	case each != "":
		for i := range 4 {
			emulate(fmt.Sprint(dir, "/", i), 8, each)
		}
		return disks{dir + "/3", dir, []string{dir + "/0", dir + "/1", dir + "/2"}}
	case shared != "":
		emulate(dir, 24, shared)
		rig.Run("mkdir", dir+"/0", dir+"/1", dir+"/2")
		return disks{dir, dir, []string{dir, dir, dir}}
	}
	return disks{dir, "", []string{dir, dir, dir}}
}

// emulate mounts a disk of known speed: a file in memory behind a loop device, which the blkio
// controller of cgroup v1 slows down. A flush counts as an operation.
func emulate(dir string, gib int64, speed string) {
	const throttle = "/sys/fs/cgroup/blkio/blkio.throttle."
	if _, err := os.Stat(throttle + "write_bps_device"); err != nil {
		rig.Failf("emulated disks need the blkio controller of cgroup v1: %w", err)
	}
	var iops, mbs uint
	if _, err := fmt.Sscan(strings.Join(rig.List(speed), " "), &iops, &mbs); err != nil {
		rig.Failf("%q is not IOPS,MB/s", speed)
	}
	file := rig.Get(os.CreateTemp("/dev/shm", "capstan-disk."))
	rig.Must(errors.Join(os.Remove(file.Name()), file.Truncate(gib<<30))) // the device will hold it
	loop := rig.MountImage(dir, fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), file.Fd()))
	rig.Must(file.Close())
	device := strings.TrimSpace(rig.Read("/sys/block/" + filepath.Base(loop) + "/dev"))
	for name, limit := range map[string]uint{"read_iops": iops, "write_iops": iops, "read_bps": mbs * 1e6, "write_bps": mbs * 1e6} {
		set := func(n uint) error { return os.WriteFile(throttle+name+"_device", fmt.Appendln(nil, device, n), 0) }
		rig.Defer(func() error { return set(0) })
		rig.Must(set(limit))
	}
}

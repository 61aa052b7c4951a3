package rig

import (
	"fmt"
	"os"
	"strings"
)

// MountImage formats a file with ext4 and mounts it on dir, until the end of the Scope. It returns
// the loop device.
func MountImage(dir, image string) (loop string) {
	loop = strings.TrimSpace(Run("losetup", "-f", "--show", image))
	Defer(func() error { return Do("losetup", "-d", loop) })
	Must(os.MkdirAll(dir, 0o755))
	Run("mkfs.ext4", "-q", "-T", "largefile", "-E", "lazy_itable_init=0,lazy_journal_init=0", loop)
	Mount(dir, loop)
	return loop
}

// MoveOSDs restarts a cluster of n OSDs with the files of OSD i in dir/i.
func (c Cluster) MoveOSDs(dir string, n int) {
	c.Dev("down")
	for i := range n {
		from, to := fmt.Sprint(c.Dir, "/osd.", i), fmt.Sprint(dir, "/", i)
		Run("bash", "-o", "pipefail", "-c", `tar -C "$1" -cSf - . | tar -C "$2" -xSf -`, "bash", from, to)
		Mount(from, "--bind", to)
	}
	c.Start()
}

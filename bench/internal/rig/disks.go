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

// EncryptingDisk returns a new ext4 file system that can encrypt, until the end of the Scope. Its loop
// device adds no second cache.
func EncryptingDisk(parent string, sizeMiB int) (dir string) {
	work := TempDir(parent, "disk")
	image, dir := work+"/image", work+"/root"
	Run("fallocate", "--length", fmt.Sprint(sizeMiB, "M"), image)
	Run("mkfs.ext4", "-q", "-O", "encrypt", "-T", "largefile", "-E", "nodiscard,lazy_journal_init=1", image)
	loop := strings.TrimSpace(Run("losetup", "--find", "--show", "--direct-io=on", image))
	Defer(func() error { return Do("losetup", "--detach", loop) })
	Must(os.Mkdir(dir, 0o755))
	Mount(dir, "-o", "noinit_itable", loop)
	return dir
}

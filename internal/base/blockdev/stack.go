package blockdev

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// Stack describes the layers below a block device or a file, such as partitions, LVM and RAID.
// Both fields are zero for a file system without a device of its own, such as tmpfs, ZFS or Btrfs.
type Stack struct {
	Disks     []string // the whole disks at the bottom, such as sda
	Encrypted bool     // every way down passes dm-crypt
}

// SharesDisk reports whether both stacks end on a common disk.
func (s Stack) SharesDisk(other Stack) bool {
	return slices.ContainsFunc(s.Disks, func(disk string) bool { return slices.Contains(other.Disks, disk) })
}

// StackOf reads the stack of a block device, or of the one under a file or directory.
func StackOf(path string) (Stack, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return Stack{}, &fs.PathError{Op: "stat", Path: path, Err: err}
	}
	device := uint64(st.Dev)
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		device = uint64(st.Rdev)
	}
	return stackAt(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
}

// stackAt starts at a device's link in sysfs.
func stackAt(link string) (Stack, error) {
	dir, err := filepath.EvalSymlinks(link)
	if errors.Is(err, fs.ErrNotExist) {
		return Stack{}, nil
	} else if err != nil {
		return Stack{}, err
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir)
	}
	lower, err := os.ReadDir(filepath.Join(dir, "slaves"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Stack{}, err
	}
	if len(lower) == 0 {
		return Stack{Disks: []string{filepath.Base(dir)}}, nil
	}
	s := Stack{Encrypted: true}
	for _, entry := range lower {
		below, err := stackAt(filepath.Join(dir, "slaves", entry.Name()))
		if err != nil {
			return Stack{}, err
		}
		s.Disks = append(s.Disks, below.Disks...)
		s.Encrypted = s.Encrypted && below.Encrypted
	}
	uuid, err := os.ReadFile(filepath.Join(dir, "dm", "uuid"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Stack{}, err
	}
	// cryptsetup also makes CRYPT-VERITY and CRYPT-INTEGRITY, which do not encrypt.
	s.Encrypted = s.Encrypted || strings.HasPrefix(string(uuid), "CRYPT-LUKS") || strings.HasPrefix(string(uuid), "CRYPT-PLAIN-")
	return s, nil
}

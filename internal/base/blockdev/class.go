package blockdev

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Class returns "hdd" or "ssd" for a block device, or for the one under a file or directory. It
// returns "" for a file system without a device of its own, such as tmpfs, ZFS or Btrfs.
func Class(path string) (string, error) {
	var st unix.Stat_t
	if err := unix.Stat(path, &st); err != nil {
		return "", fmt.Errorf("stat %s: %w", path, err)
	}
	device := st.Dev
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		device = st.Rdev
	}
	return classAt(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(uint64(device)), unix.Minor(uint64(device))))
}

// classAt reads the class from a device's link in sysfs.
func classAt(link string) (string, error) {
	dir, err := filepath.EvalSymlinks(link)
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	} else if err != nil {
		return "", err
	}
	if _, err := os.Stat(filepath.Join(dir, "partition")); err == nil {
		dir = filepath.Dir(dir) // only the whole disk has a queue
	}
	rotational, err := os.ReadFile(filepath.Join(dir, "queue", "rotational"))
	if err != nil {
		return "", err
	}
	if strings.TrimSpace(string(rotational)) == "0" {
		return "ssd", nil
	}
	return "hdd", nil
}

package storm

import (
	"fmt"
	"os"
	"slices"

	"golang.org/x/sys/unix"
)

// LinearizableWriteMode returns the access mode of a descriptor whose writes become visible on all
// mounts at once. Before Linux 6.6 (FUSE 7.39) an O_RDWR descriptor writes through the page cache,
// where local readers see the data first (P2).
func LinearizableWriteMode() (int, error) {
	var name unix.Utsname
	if err := unix.Uname(&name); err != nil {
		return 0, err
	}
	version, first := unix.ByteSliceToString(name.Release[:]), []int{6, 6}
	if masked := os.Getenv("CAPSTAN_FUSE_PROTOCOL"); masked != "" {
		version, first = masked, []int{7, 39}
	}
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		return 0, fmt.Errorf("version %q: %w", version, err)
	}
	if slices.Compare([]int{major, minor}, first) < 0 {
		return os.O_WRONLY, nil
	}
	return os.O_RDWR, nil
}

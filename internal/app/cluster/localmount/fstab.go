package localmount

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// Unmounted lists the mountpoints of fstab on which nothing is mounted. It looks at none of them, since that could
// hang. So the list includes those whose path has a symbolic link.
func Unmounted() (points []string, _ error) {
	fstab, err := os.ReadFile(cmp.Or(os.Getenv("LIBMOUNT_FSTAB"), "/etc/fstab")) // the variable of mount(8)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	mounted, err := List()
	if err != nil {
		return nil, err
	}
	for line := range strings.Lines(string(fstab)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0][0] == '#' || fields[1][0] != '/' {
			continue
		}
		point := filepath.Clean(unescape(fields[1]))
		if point != "/" && !slices.ContainsFunc(mounted, func(m Info) bool { return m.Point == point }) { // a chroot may not list its root
			points = append(points, point)
		}
	}
	return points, nil
}

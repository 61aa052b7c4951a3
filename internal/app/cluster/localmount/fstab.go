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

// Unmounted lists the mountpoints of fstab on which nothing is mounted.
func Unmounted() (points []string, _ error) {
	fstab, err := os.ReadFile(cmp.Or(os.Getenv("LIBMOUNT_FSTAB"), "/etc/fstab")) // the variable of mount(8)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	mounted, err := List()
	isMounted := func(point string) bool {
		return slices.ContainsFunc(mounted, func(m Info) bool { return m.Point == point })
	}
	for line := range strings.Lines(string(fstab)) {
		fields := strings.Fields(line)
		if len(fields) < 2 || fields[0][0] == '#' || fields[1][0] != '/' {
			continue
		}
		point := filepath.Clean(unescape(fields[1]))
		if isMounted(point) { // a look at its directory could hang
			continue
		}
		if target, err := filepath.EvalSymlinks(point); err == nil && !isMounted(target) {
			points = append(points, target)
		}
	}
	return points, err
}

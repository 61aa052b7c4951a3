package localmount

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
)

// MissingFrom lists the mountpoints of fstab on which nothing is mounted, and whose mounts would cover a directory
// or a part of it. No path has a symbolic link.
func MissingFrom(dir string) (points []string, _ error) {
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
		named := filepath.Clean(unescape(fields[1]))
		if holder := innermost(mounted, named); holder == named || !within(dir, holder) && !within(holder, dir) {
			continue // it is mounted, or lies in another mount, which could hang
		}
		point, absent := filepath.EvalSymlinks(named)
		if absent != nil || innermost(mounted, point) == point {
			continue
		}
		if within(point, dir) || within(dir, point) && innermost(mounted, dir) == innermost(mounted, point) {
			points = append(points, point)
		}
	}
	return points, nil
}

// innermost returns the mountpoint of the mount that holds a path.
func innermost(mounted []Info, path string) string {
	point := "/"
	for _, m := range mounted {
		if within(path, m.Point) && len(m.Point) > len(point) {
			point = m.Point
		}
	}
	return point
}

func within(path, dir string) bool {
	return strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}

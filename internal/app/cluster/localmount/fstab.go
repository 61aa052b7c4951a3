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
		point, isReachable := resolveNear(dir, unescape(fields[1]), mounted)
		if !isReachable || innermost(mounted, point) == point {
			continue
		}
		if within(point, dir) || within(dir, point) && innermost(mounted, dir) == innermost(mounted, point) {
			points = append(points, point)
		}
	}
	return points, nil
}

// resolveNear follows the links in a path whose end may be missing. It enters only the mounts above and below dir,
// since any other could hang.
func resolveNear(dir, path string, mounted []Info) (resolved string, isReachable bool) {
	const maxLinks = 40
	resolved = "/"
	names := strings.Split(path, "/")
	for links := 0; len(names) > 0 && links <= maxLinks; {
		next := filepath.Join(resolved, names[0])
		names = names[1:]
		holder := innermost(mounted, next)
		if !within(dir, holder) && !within(holder, dir) {
			return "", false
		}
		var target string
		if holder != next {
			target, _ = os.Readlink(next) // whatever else it is, it stands for itself
		}
		if target == "" {
			resolved = next
			continue
		}
		if filepath.IsAbs(target) {
			resolved = "/"
		}
		names = append(strings.Split(target, "/"), names...)
		links++
	}
	return resolved, len(names) == 0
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

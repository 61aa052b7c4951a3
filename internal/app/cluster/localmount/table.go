// Package localmount finds, queries and unmounts this host's mounts from outside their processes.
// Any of them may be dead or hung.
package localmount

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/fullpath"
)

// ErrNotOnMount follows a path that is on another kind of file system.
var ErrNotOnMount = errors.New("is not in a Capstan mount")

// Holding is Containing for a path that may lead through symbolic links. It looks at the file system,
// unless the path is that of a mountpoint.
func Holding(path string) (*Info, error) {
	if !filepath.IsAbs(path) {
		dir, err := unix.Getwd() // unlike $PWD, this has no links
		if err != nil {
			return nil, err
		}
		path = dir + "/" + path
	}
	if m, err := Containing(path); err == nil && m.Point == strings.TrimSuffix(strings.TrimSuffix(path, "/."), "/") {
		return m, nil
	}
	resolved, err := filepath.EvalSymlinks(path)
	if err != nil {
		return nil, err
	}
	return Containing(resolved)
}

// Containing finds the Capstan mount that contains path. It only compares names, so it cannot hang.
func Containing(path string) (*Info, error) {
	best, err := containing(path)
	if err == nil && (best == nil || !best.IsCapstan()) {
		return nil, fmt.Errorf("%s lies on no Capstan mount (symbolic links to one are not followed)", path)
	}
	return best, err
}

// containing finds a mount of any type, or returns nil.
func containing(path string) (*Info, error) {
	abs, err := filepath.Abs(path)
	if err != nil {
		return nil, err
	}
	all, err := List()
	if err != nil {
		return nil, err
	}
	var best *Info
	for i := range all {
		m := &all[i]
		if (abs == m.Point || m.Point == "/" || strings.HasPrefix(abs, m.Point+"/")) && (best == nil || len(m.Point) >= len(best.Point)) {
			best = m
		}
	}
	return best, nil
}

// IsCapstan reports whether the mount shows a Capstan file system.
func (m *Info) IsCapstan() bool { return m.Type == "fuse.capstan" }

// Info is one line of /proc/self/mountinfo.
type Info struct {
	Point, Type, Source string
	Dev                 string // major:minor of st_dev
	Root                string // the directory of its file system that it shows
}

// List lists what is mounted in our name space.
func List() ([]Info, error) { return readTable("/proc/self/mountinfo") }

// ListFor lists what is mounted in the name space of a process.
func ListFor(pid int) ([]Info, error) { return readTable(fmt.Sprintf("/proc/%d/mountinfo", pid)) }

func readTable(path string) ([]Info, error) {
	b, err := os.ReadFile(path)
	if err != nil {
		return nil, err
	}
	var out []Info
	for line := range strings.Lines(string(b)) {
		// 36 35 98:0 /root /point options … - type source super-options
		left, right, ok := strings.Cut(strings.TrimSpace(line), " - ")
		l, r := strings.Fields(left), strings.Fields(right)
		if ok && len(l) >= 5 && len(r) >= 2 {
			out = append(out, Info{Point: unescape(l[4]), Type: r[0], Source: unescape(r[1]), Dev: l[2], Root: unescape(l[3])})
		}
	}
	return out, nil
}

// unescape undoes the octal escapes of blanks in mountinfo.
func unescape(s string) string {
	return strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace(s)
}

// Mountpoints lists those of Capstan.
func Mountpoints() (points []string, _ error) {
	all, err := List()
	for _, m := range all {
		if m.IsCapstan() {
			points = append(points, m.Point)
		}
	}
	return points, err
}

// At finds the top mount at exactly dir.
func At(dir string) (*Info, error) {
	abs, err := fullpath.Of(dir)
	if err != nil {
		return nil, err
	}
	// The directory itself cannot be resolved when its mount is dead; its parent can.
	if parent, err := filepath.EvalSymlinks(filepath.Dir(abs)); err == nil {
		abs = filepath.Join(parent, filepath.Base(abs))
	}
	all, err := List()
	if err != nil {
		return nil, err
	}
	var found *Info
	for i := range all {
		if all[i].Point == abs {
			found = &all[i]
		}
	}
	return found, nil
}

// isOnTop reports whether the mountpoint still leads to this mount.
func (m *Info) isOnTop() bool {
	now, err := At(m.Point)
	return err == nil && now != nil && now.Dev == m.Dev
}

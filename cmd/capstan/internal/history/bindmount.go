package history

import (
	"path/filepath"
	"strings"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/nofollow"
)

// parentInWiderMount finds the parent of a bind mount's root in another mount of the same file system.
// It returns the zero value if the caller can reach none.
func (a ancestor) parentInWiderMount() ancestor {
	mounts, err := mountinfo.GetMounts(func(m *mountinfo.Info) (skip, stop bool) {
		return unix.Mkdev(uint32(m.Major), uint32(m.Minor)) != a.Dev, false
	})
	if err != nil {
		return ancestor{}
	}
	var bound string // its path in the file system
	for _, m := range mounts {
		if m.Mountpoint == a.path {
			bound = m.Root
		}
	}
	for _, m := range mounts {
		below, wider := strings.CutPrefix(bound, strings.TrimSuffix(m.Root, "/")+"/")
		if !wider || below == "" {
			continue
		}
		path, name := filepath.Join(m.Mountpoint, filepath.Dir(below)), filepath.Base(below)
		parent, err := nofollow.OpenAt(unix.AT_FDCWD, path, unix.O_PATH|unix.O_DIRECTORY, 0)
		if err != nil {
			continue
		}
		if st, err := parent.StatEntry(name); err == nil && parent.Dev == a.Dev && st.Dev == a.Dev && st.Ino == a.Ino {
			return ancestor{parent, path, append([]string{name}, a.below...)}
		}
		parent.Close()
	}
	return ancestor{}
}

package differ

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

// localTree keeps every inode of a local execution open, because ext4 would reuse its number.
// A nil localTree does nothing.
type localTree struct {
	dir string
	fds map[uint64]int // by inode number
}

// observe takes hold of what a step may have created, and fills in r.dataBytes.
func (l *localTree) observe(s Step, r *Result) (err error) {
	if l == nil || r.Errno != 0 {
		return nil
	}
	if slices.Contains([]string{"open", "mkdir", "mknod", "symlink", "lstat"}, s.Op) {
		if err := l.hold(s); err != nil {
			return err
		}
	}
	if r.Stat != nil && r.Stat.Mode&unix.S_IFMT == unix.S_IFREG {
		if fd, held := l.fds[r.Stat.Ino]; held {
			_, r.dataBytes, err = treetest.ReadSparse(fmt.Sprint("/proc/self/fd/", fd), unix.O_NOATIME)
		}
	}
	return err
}

func (l *localTree) hold(s Step) error {
	fd, err := openPath(l.dir+"/"+s.Path, s.Op == "open")
	if errors.Is(err, unix.ENOENT) { // a racing step has removed it
		return nil
	} else if err != nil {
		return fmt.Errorf("hold %s: %w", s.Path, err)
	}
	var st unix.Stat_t
	err = unix.Fstat(fd, &st)
	if _, held := l.fds[st.Ino]; held || err != nil {
		return errors.Join(err, unix.Close(fd))
	}
	l.fds[st.Ino] = fd
	return nil
}

// openPath follows symlinks itself. With fs.protected_symlinks, the kernel does not let root follow
// a user's link in a sticky directory.
func openPath(path string, follow bool) (fd int, err error) {
	if follow {
		path, err = filepath.EvalSymlinks(path)
		if err != nil {
			return -1, err
		}
	}
	return unix.Open(path, unix.O_PATH|unix.O_CLOEXEC|unix.O_NOFOLLOW, 0)
}

func (l *localTree) close() (err error) {
	if l != nil {
		for _, fd := range l.fds {
			err = errors.Join(err, unix.Close(fd))
		}
	}
	return err
}

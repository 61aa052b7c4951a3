package differ

import (
	"errors"
	"fmt"
	"slices"

	"golang.org/x/sys/unix"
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
			_, r.dataBytes, err = readContents(fmt.Sprint("/proc/self/fd/", fd), unix.O_NOATIME)
		}
	}
	return err
}

func (l *localTree) hold(s Step) error {
	flags := unix.O_PATH | unix.O_CLOEXEC
	if s.Op != "open" {
		flags |= unix.O_NOFOLLOW
	}
	fd, err := unix.Open(l.dir+"/"+s.Path, flags, 0)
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

func (l *localTree) close() (err error) {
	if l != nil {
		for _, fd := range l.fds {
			err = errors.Join(err, unix.Close(fd))
		}
	}
	return err
}

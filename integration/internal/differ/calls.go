package differ

import (
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/filetree"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

// call is a step that a worker is executing.
type call struct {
	*worker
	Step
	Result
}

const cwd = unix.AT_FDCWD

var calls = map[string]func(*call) error{
	"reset": func(c *call) error { return c.reset(c.Path) },

	"mkdir":    func(c *call) error { return unix.Mkdir(c.path(), c.Mode) },
	"mknod":    func(c *call) error { return unix.Mknod(c.path(), c.Mode, int(c.Off)) },
	"symlink":  func(c *call) error { return unix.Symlink(c.Arg, c.path()) },
	"link":     func(c *call) error { return unix.Link(c.path(), c.dir+"/"+c.Arg) },
	"rename":   func(c *call) error { return unix.Renameat2(cwd, c.path(), cwd, c.dir+"/"+c.Arg, uint(c.Flags)) },
	"unlink":   func(c *call) error { return unix.Unlink(c.path()) },
	"rmdir":    func(c *call) error { return unix.Rmdir(c.path()) },
	"readlink": func(c *call) (err error) { c.Text, err = os.Readlink(c.path()); return err },
	"readdir":  (*call).readdir,
	"chdir":    func(c *call) error { return unix.Chdir(c.path()) },
	"getcwd":   (*call).getcwd,
	"tree":     (*call).tree,

	"lstat":       func(c *call) error { return c.statx(cwd, c.path()) },
	"fstat":       func(c *call) error { return c.statx(c.fd(), "") },
	"rest":        func(*call) error { time.Sleep(150 * time.Millisecond); return nil },
	"await-atime": (*call).awaitAtime,
	"access":      func(c *call) error { return unix.Access(c.path(), c.Mode) },
	"chmod":       func(c *call) error { return unix.Chmod(c.path(), c.Mode) },
	"chown":       func(c *call) error { return unix.Lchown(c.path(), c.UID, c.GID) },
	"utimes":      func(c *call) error { return unix.UtimesNanoAt(cwd, c.path(), c.Times, unix.AT_SYMLINK_NOFOLLOW) },
	"setxattr":    func(c *call) error { return unix.Setxattr(c.path(), c.Arg, c.Value, c.Flags) },
	"removexattr": func(c *call) error { return unix.Removexattr(c.path(), c.Arg) },
	"xattrs":      func(c *call) (err error) { c.Text, err = treetest.ReadXattrs(c.path(), treetest.AllXattrs); return err },

	"open":         (*call).open,
	"close":        func(c *call) error { return c.close(c.FD) },
	"dup-close":    (*call).dupClose,
	"write":        func(c *call) error { return c.wrote(unix.Write(c.fd(), c.data())) },
	"pwrite":       func(c *call) error { return c.wrote(unix.Pwrite(c.fd(), c.data(), c.Off)) },
	"pread":        (*call).pread,
	"batch":        (*call).batch,
	"reads":        (*call).reads,
	"contents":     (*call).contents,
	"seek-end":     func(c *call) error { return c.seek(io.SeekEnd) },
	"locked-write": (*call).lockedWrite,
	"truncate":     func(c *call) error { return unix.Truncate(c.path(), c.Off) },
	"ftruncate":    func(c *call) error { return unix.Ftruncate(c.fd(), c.Off) },
	"fallocate":    (*call).fallocate,
	"fsync":        func(c *call) error { return unix.Fsync(c.fd()) },
	"drop-cache":   func(c *call) error { return unix.Fadvise(c.fd(), 0, 0, unix.FADV_DONTNEED) },

	"mmap":   (*call).mmap,
	"munmap": func(c *call) error { return c.unmap() },
	"msync":  func(c *call) error { return unix.Msync(c.mapping, unix.MS_SYNC) },
	"load":   func(c *call) error { return c.touch(func(m []byte) { c.Text = runs(m) }) },
	"store":  func(c *call) error { return c.touch(func(m []byte) { copy(m, c.data()) }) },
	"stores": (*call).stores,

	"spin":      (*call).spin,
	"rounds":    (*call).rounds,
	"stop-spin": (*call).stopSpin,

	"flock":     (*call).flock,
	"setlk":     func(c *call) error { return c.fcntl(unix.F_SETLK) },
	"setlkw":    func(c *call) error { return c.fcntl(unix.F_SETLKW) },
	"getlk":     func(c *call) error { return c.fcntl(unix.F_GETLK) },
	"ofd-setlk": func(c *call) error { return c.fcntl(unix.F_OFD_SETLK) },
	"ofd-getlk": func(c *call) error { return c.fcntl(unix.F_OFD_GETLK) },
}

func (c *call) path() string { return c.dir + "/" + c.Path }
func (c *call) data() []byte { return c.Content.Bytes(c.Fill, c.Off, c.Len) }

func (c *call) fd() int {
	if fd, open := c.fds[c.FD]; open {
		return fd
	}
	return -1
}

func (c *call) readdir() error {
	entries, err := os.ReadDir(c.path())
	c.Text = fmt.Sprint(entries)
	return err
}

func (c *call) tree() (err error) {
	c.Tree, err = filetree.Read(c.path())
	return err
}

func (c *call) getcwd() error {
	dir, err := unix.Getwd()
	c.Text = strings.TrimPrefix(dir, c.dir)
	return err
}

// statx asks for what stat(2) returns, and for the fields in Flags.
func (c *call) statx(dirfd int, path string) error {
	var st unix.Statx_t
	err := unix.Statx(dirfd, path, unix.AT_EMPTY_PATH|unix.AT_SYMLINK_NOFOLLOW, unix.STATX_BASIC_STATS|c.Flags, &st)
	if err == nil {
		c.Stat = &st
	}
	return err
}

// awaitAtime waits for the access time to pass the modification time. Mounts may send it late.
func (c *call) awaitAtime() error {
	for end := time.Now().Add(stepLimit / 4); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		var st unix.Stat_t
		if err := unix.Stat(c.path(), &st); err != nil || st.Atim.Nano() > st.Mtim.Nano() {
			return err
		}
	}
	return unix.ETIME
}

// open closes the descriptor first if it is in use.
func (c *call) open() error {
	if err := c.close(c.FD); err != nil {
		return err
	}
	fd, err := unix.Open(c.path(), c.Flags, c.Mode)
	if err == nil {
		c.fds[c.FD] = fd
	}
	return err
}

// dupClose releases the process's POSIX locks on the file, but no flock or OFD lock.
func (c *call) dupClose() error {
	fd, err := unix.Dup(c.fd())
	if err != nil {
		return err
	}
	return unix.Close(fd)
}

// wrote reports the count and the file position. After an append the kernel may have chosen the
// position from an old size (P4), so only lockedWrite reports it.
func (c *call) wrote(n int, err error) error {
	if err != nil {
		return err
	}
	c.Count = int64(n)
	c.Text = fmt.Sprint(n, " bytes ")
	if flags, err := unix.FcntlInt(uintptr(c.fd()), unix.F_GETFL, 0); err != nil || flags&unix.O_APPEND != 0 {
		return err
	}
	return c.seek(io.SeekCurrent)
}

func (c *call) lockedWrite() error {
	if err := unix.Flock(c.fd(), unix.LOCK_EX); err != nil {
		return err
	}
	_, err := unix.Write(c.fd(), c.data())
	return errors.Join(err, c.seek(io.SeekCurrent), unix.Flock(c.fd(), unix.LOCK_UN))
}

func (c *call) seek(whence int) error {
	position, err := unix.Seek(c.fd(), 0, whence)
	c.Text += fmt.Sprint("position ", position)
	return err
}

func (c *call) pread() error {
	buf := make([]byte, c.Len)
	n, err := unix.Pread(c.fd(), buf, c.Off)
	c.Count = int64(max(n, 0))
	c.Text = runs(buf[:c.Count])
	return err
}

func (c *call) contents() (err error) {
	c.Text, _, err = treetest.ReadSparse(c.path(), 0)
	return err
}

func (c *call) mmap() (err error) {
	if err := c.unmap(); err != nil {
		return err
	}
	c.mapping, err = unix.Mmap(c.fd(), 0, int(c.Len), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	return err
}

// touch accesses a range of the mapping. SIGBUS and a missing mapping become EFAULT.
func (c *call) touch(access func([]byte)) (err error) {
	defer func() {
		if recover() != nil {
			err = unix.EFAULT
		}
	}()
	access(c.mapping[c.Off : c.Off+c.Len])
	return nil
}

// stores repeats a store for long enough to overlap a racing call.
func (c *call) stores() error {
	data := c.data()
	return c.touch(func(m []byte) {
		for range 20 {
			copy(m, data)
			time.Sleep(20 * time.Microsecond)
		}
	})
}

func (c *call) flock() error {
	how := [...]int{unix.F_RDLCK: unix.LOCK_SH, unix.F_WRLCK: unix.LOCK_EX, unix.F_UNLCK: unix.LOCK_UN}[c.Flags]
	return unix.Flock(c.fd(), how|unix.LOCK_NB)
}

func (c *call) fcntl(cmd int) error {
	lock := unix.Flock_t{Type: int16(c.Flags), Start: c.Off, Len: c.Len}
	err := unix.FcntlFlock(uintptr(c.fd()), cmd, &lock)
	if cmd == unix.F_GETLK || cmd == unix.F_OFD_GETLK {
		// Which of several conflicting locks is reported is unspecified.
		c.Text = fmt.Sprint("conflict=", lock.Type != unix.F_UNLCK)
	}
	return err
}

// fallocate hides a difference between kernels: the ext4 of Linux 6.1 leaves the times alone if a
// punched hole lies past the end of the file. Newer kernels and Capstan set them.
func (c *call) fallocate() error {
	err := unix.Fallocate(c.fd(), uint32(c.Flags), c.Off, c.Len)
	if err != nil || c.Flags&unix.FALLOC_FL_PUNCH_HOLE == 0 {
		return err
	}
	var fs unix.Statfs_t
	if err := unix.Fstatfs(c.fd(), &fs); err != nil || fs.Type != unix.EXT4_SUPER_MAGIC {
		return err
	}
	var st unix.Stat_t
	if err := unix.Fstat(c.fd(), &st); err != nil || c.Off < st.Size {
		return err
	}
	return unix.Ftruncate(c.fd(), st.Size)
}

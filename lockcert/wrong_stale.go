package lockcert

import (
	"errors"
	"fmt"
	"math"
	"os"
	"sync/atomic"

	"golang.org/x/sys/unix"
)

// Wrong implementations that act on outdated knowledge.

// waiterRefuses marks a file, in the shared state, while somebody waits for a lock on it.
type waiterRefuses struct {
	Ops
	env *wrongEnv
}

func (o *waiterRefuses) lock(fd int, waits bool, call func() error) error {
	var st unix.Stat_t
	if err := o.Fstat(fd, &st); err != nil {
		return err
	}
	mark := fmt.Sprint(o.env.state, "/awaited-", st.Ino)
	if waits {
		return errors.Join(os.WriteFile(mark, nil, 0o600), call(), os.Remove(mark))
	}
	if _, err := os.Stat(mark); err == nil {
		return unix.EAGAIN
	}
	return call()
}

func (o *waiterRefuses) Flock(fd, how int) error {
	return o.lock(fd, how&unix.LOCK_NB == 0, func() error { return o.Ops.Flock(fd, how) })
}

func (o *waiterRefuses) Fcntl(fd, cmd int, lk *unix.Flock_t) error {
	_, waits := nonBlocking(cmd)
	return o.lock(fd, waits, func() error { return o.Ops.Fcntl(fd, cmd, lk) })
}

type uncheckedCreate struct{ Ops }

func (o *uncheckedCreate) Open(path string, flags int, mode uint32) (int, error) {
	if flags&unix.O_CREAT == 0 {
		return o.Ops.Open(path, flags, mode)
	}
	fd, err := o.Ops.Open(path, flags|unix.O_NOFOLLOW, mode)
	if errors.Is(err, unix.EACCES) {
		return o.Ops.Open(path, unix.O_PATH, 0)
	}
	return fd, err
}

type frozenAttrs struct{ Ops }

func (o *frozenAttrs) Lstat(path string, st *unix.Stat_t) error {
	err := o.Ops.Lstat(path, st)
	st.Mode |= unix.S_ISGID
	st.Blocks, st.Atim.Sec, st.Mtim.Sec = 0, 0, math.MaxInt64
	return err
}

type ownPosition struct {
	Ops
	written atomic.Int64
}

func (o *ownPosition) Write(fd int, b []byte) (int, error) {
	n, err := o.Ops.Write(fd, b)
	if err == nil {
		_, err = o.Seek(fd, o.written.Add(int64(n)), unix.SEEK_SET)
	}
	return n, err
}

type lastLink struct {
	Ops
	unlinked atomic.Bool
}

func (o *lastLink) Unlink(path string) error {
	o.unlinked.Store(true)
	return o.Ops.Unlink(path)
}

func (o *lastLink) Link(from, to string) error {
	if o.unlinked.Swap(false) {
		return unix.ENOENT
	}
	return o.Ops.Link(from, to)
}

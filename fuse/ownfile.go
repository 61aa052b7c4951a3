package fuse

import (
	"errors"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// Some of the kernel's state of a file is out of reach of replies and notifications. A thread of the
// mount process then makes a system call on the file.

// maxFileWalks leaves the other half of the threads to the revalidation of names.
const maxFileWalks = maxOwnWalks / 2

// withFile calls fn with an O_PATH descriptor of a file. The requests of fn's thread belong to w.
func (r *revalidator) withFile(dir wire.Ino, name string, fn func(w *ownWalk, fd int) error) error {
	if r.active.Load() >= maxFileWalks {
		return fmt.Errorf("%d walks are waiting already", maxFileWalks)
	}
	nodes := r.fs.places.nodes(dir)
	if len(nodes) == 0 {
		return fmt.Errorf("the kernel does not have directory %v", dir)
	}
	parent, err := r.openDir(nodes[0])
	if err != nil {
		return err
	}
	w := &ownWalk{toFile: true}
	defer r.begin(w)()
	fd, err := openName(parent, name)
	closeErr := unix.Close(parent)
	if err != nil {
		return errors.Join(err, closeErr)
	}
	err = fn(w, fd)
	return errors.Join(err, closeErr, unix.Close(fd))
}

// statFile returns the inode number and the size. sync says whether the kernel asks for them.
func statFile(fd, sync int) (wire.Ino, uint64, error) {
	var x unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|sync, unix.STATX_INO|unix.STATX_SIZE, &x)
	return wire.Ino(x.Ino), x.Size, err
}

// adoptSize stats a file until the kernel has not ignored the reply (S1, S4).
func (r *revalidator) adoptSize(w *ownWalk, fd int) error {
	const patience = time.Second
	began := time.Now()
	for pause := time.Duration(0); time.Since(began) < patience; pause = min(pause+50*time.Microsecond, 5*time.Millisecond) {
		time.Sleep(pause)
		if _, _, err := statFile(fd, unix.AT_STATX_FORCE_SYNC); err != nil {
			return err
		}
		ino, size, err := statFile(fd, unix.AT_STATX_DONT_SYNC)
		if err != nil {
			return err
		}
		if size == w.size.Load() {
			r.fs.c.SizeAdopted(ino, size)
			return nil
		}
	}
	return fmt.Errorf("the kernel has ignored the size for %v", patience)
}

// holdXattr is removed only to take the inode's lock. The VFS checks no permission for its prefix.
const holdXattr = "system.capstan.hold"

// HoldAppends keeps the kernel's lock of an inode, which an append takes before it chooses its
// position. It does so with a request that is answered when release is closed.
func (n *notifier) HoldAppends(ino, dir wire.Ino, name string, held func(), release <-chan struct{}) error {
	return n.own.withFile(dir, name, func(w *ownWalk, fd int) error {
		found, _, err := statFile(fd, unix.AT_STATX_DONT_SYNC)
		if err != nil {
			return err
		}
		if found != ino {
			return fmt.Errorf("%q is another file by now", name)
		}
		w.hold.Store(&inodeHold{held, release})
		if err := unix.Removexattr(fmt.Sprintf("/proc/self/fd/%d", fd), holdXattr); !errors.Is(err, unix.ENODATA) {
			return err
		}
		return nil
	})
}

type inodeHold struct {
	held    func()
	release <-chan struct{}
}

// serve parks the request of HoldAppends.
func (h *inodeHold) serve(d *device) fuse.Status {
	h.held()
	for tick := time.Tick(100 * time.Millisecond); !d.ended(); {
		select {
		case <-h.release:
			return fuse.ENODATA
		case <-tick:
		}
	}
	return fuse.EIO
}

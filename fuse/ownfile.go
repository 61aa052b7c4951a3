package fuse

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/internal/pathfd"
	"github.com/capstan-fs/capstan/wire"
)

// Some of the kernel's state of a file is out of reach of replies and notifications. A thread of the
// mount process then makes a system call on the file.

// maxFileWalks leaves the other half of the threads to the revalidation of names.
const maxFileWalks = maxOwnWalks / 2

// The thread reaches the file through a directory that only it can look up, so the file needs no name.
// The name of that directory is too long for a real entry.
const backDoorNode = 2 << inoBits

var backDoorName = strings.Repeat(".", wire.MaxName+1)

// withFile calls fn with an O_PATH descriptor of a file that the kernel has. The requests of fn's
// thread belong to w.
func (r *revalidator) withFile(ino wire.Ino, fn func(w *ownWalk, fd int) error) error {
	if r.active.Load() >= maxFileWalks {
		return fmt.Errorf("%d walks are waiting already", maxFileWalks)
	}
	w := &ownWalk{file: ino}
	defer r.begin(w)()
	dir, err := r.openBackDoor()
	if err != nil {
		return err
	}
	name := strconv.Itoa(unix.Gettid())
	fd, err := pathfd.Open(dir, name)
	closeErr := unix.Close(dir)
	if err != nil {
		return errors.Join(err, closeErr)
	}
	// A cached name would keep the kernel from forgetting a deleted file.
	dropErr := r.fs.dev.dropName(place{backDoorNode, name})
	return errors.Join(fn(w, fd), dropErr, closeErr, unix.Close(fd))
}

func (r *revalidator) openBackDoor() (int, error) {
	root, err := r.mountpoint.open()
	if err != nil {
		return -1, err
	}
	defer func() { _ = unix.Close(root) }() // an O_PATH descriptor has nothing to flush
	return pathfd.Open(root, backDoorName)
}

// cacheBackDoor does the first lookup, the only one that needs the lock of the root directory.
func (r *revalidator) cacheBackDoor() error {
	defer r.begin(&ownWalk{file: r.fs.places.root})()
	dir, err := r.openBackDoor()
	if err != nil {
		return err
	}
	return unix.Close(dir)
}

func fillBackDoor(out *fuse.Attr) {
	*out = fuse.Attr{Ino: backDoorNode, Mode: unix.S_IFDIR | 0o500, Nlink: 1}
	out.Uid, out.Gid = uint32(os.Geteuid()), uint32(os.Getegid())
}

// lookupFile answers the two LOOKUPs of withFile.
func (r *revalidator) lookupFile(w *ownWalk, dir uint64, out *fuse.EntryOut) fuse.Status {
	if dir != backDoorNode {
		out.NodeId = backDoorNode
		fillBackDoor(&out.Attr)
		return fuse.OK
	}
	e, err := r.fs.c.CachedEntry(w.file, false)
	r.fs.fillEntry(out, &e)
	return status(err)
}

// statFile returns the size. sync says whether the kernel asks for it.
func statFile(fd, sync int) (uint64, error) {
	var x unix.Statx_t
	err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|sync, unix.STATX_INO|unix.STATX_SIZE, &x)
	return x.Size, err
}

// adoptSize stats a file until the kernel has not ignored the reply (S1, S4).
func (r *revalidator) adoptSize(w *ownWalk, fd int) error {
	const patience = time.Second
	began := time.Now()
	for pause := time.Duration(0); time.Since(began) < patience; pause = min(pause+50*time.Microsecond, 5*time.Millisecond) {
		time.Sleep(pause)
		if _, err := statFile(fd, unix.AT_STATX_FORCE_SYNC); err != nil {
			return err
		}
		size, err := statFile(fd, unix.AT_STATX_DONT_SYNC)
		if err != nil {
			return err
		}
		if size == w.size.Load() {
			r.fs.c.SizeAdopted(w.file, size)
			return nil
		}
	}
	return fmt.Errorf("the kernel has ignored the size for %v", patience)
}

// EndWatches shows the kernel a deleted file under a name, and drops that. The kernel then ends the
// file's watches with IN_DELETE_SELF (W5). It does nothing while earlier events may still be due, and the
// client asks again in its next round.
func (n *notifier) EndWatches(ino wire.Ino) error {
	if watches := n.dev.inotify; watches != nil && watches.follower.Behind() {
		return nil
	}
	return n.own.withFile(ino, func(*ownWalk, int) error { return nil })
}

// holdXattr is removed only to take the inode's lock. The VFS checks no permission for its prefix.
const holdXattr = "system.capstan.hold"

// HoldAppends keeps the kernel's lock of an inode, which an append takes before it chooses its
// position. It does so with a request that is answered when release is closed.
func (n *notifier) HoldAppends(ino wire.Ino, held func(), release <-chan struct{}) error {
	return n.own.withFile(ino, func(w *ownWalk, fd int) error {
		return holdInode(w, fd, &inodeHold{held, release})
	})
}

func holdInode(w *ownWalk, fd int, hold *inodeHold) error {
	w.hold.Store(hold)
	if err := unix.Removexattr(pathfd.Name(fd), holdXattr); !errors.Is(err, unix.ENODATA) {
		return err
	}
	return nil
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

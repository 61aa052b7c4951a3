package fuse

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// No notification gives the kernel a new owner or mode. So a thread of the mount process stats the inode
// until the kernel has not ignored the reply (S1).

// RefreshAuth implements op.AuthRefresher.
func (r *revalidator) RefreshAuth(ino wire.Ino, isDir, drain bool) error {
	refresh := func(w *ownWalk, fd int) error {
		if err := r.adoptAuth(ino, fd, isDir); err != nil || !drain {
			return err
		}
		passed := make(chan struct{})
		close(passed)
		return holdUnlessReadOnly(w, fd, passed)
	}
	if !isDir {
		return r.withFile(ino, refresh)
	}
	for _, node := range r.fs.places.nodes(ino) {
		fd, err := r.openDir(node)
		if err != nil {
			return err
		}
		w := &ownWalk{}
		end := r.begin(w)
		err = errors.Join(refresh(w, fd), unix.Close(fd))
		end()
		if err != nil {
			return err
		}
	}
	return nil
}

// holdUnlessReadOnly keeps the inode's lock until release is closed. A read-only mount has no changes
// that the lock would have to keep out.
func holdUnlessReadOnly(w *ownWalk, fd int, release <-chan struct{}) error {
	if err := holdInode(w, fd, &inodeHold{func() {}, release}); !errors.Is(err, unix.EROFS) {
		return err
	}
	return nil
}

// adoptAuth stats an inode until the kernel has the cached owner and mode. If the first stat is ignored,
// a second thread pauses the file's writers.
func (r *revalidator) adoptAuth(ino wire.Ino, fd int, isDir bool) error {
	const patience = time.Second
	if adopted, err := r.statAuth(ino, fd); adopted || err != nil {
		return err
	}
	if !isDir {
		release := make(chan struct{})
		defer close(release)
		go r.pauseWriters(ino, release)
	}
	for began := time.Now(); time.Since(began) < patience; time.Sleep(100 * time.Microsecond) {
		if adopted, err := r.statAuth(ino, fd); adopted || err != nil {
			return err
		}
	}
	return fmt.Errorf("the kernel has ignored the owner and mode for %v", patience)
}

// pauseWriters takes the file's lock, which each write needs. Nobody waits for that: the call whose
// permission is being checked may have the lock, and then keeps the writers out itself.
func (r *revalidator) pauseWriters(ino wire.Ino, release <-chan struct{}) {
	if err := r.withFile(ino, func(w *ownWalk, fd int) error { return holdUnlessReadOnly(w, fd, release) }); err != nil {
		r.fs.log.Debug().Err(err).Stringer("ino", ino).Msg("the writers of a file could not be paused")
	}
}

// statAuth makes the kernel ask for the attributes, and reports whether it has the cached owner and mode.
func (r *revalidator) statAuth(ino wire.Ino, fd int) (adopted bool, _ error) {
	const mask = unix.STATX_UID | unix.STATX_GID | unix.STATX_MODE
	var x unix.Statx_t
	want, err := r.fs.c.CachedAttr(ino)
	for _, sync := range []int{unix.AT_STATX_FORCE_SYNC, unix.AT_STATX_DONT_SYNC} {
		err = errors.Join(err, unix.Statx(fd, "", unix.AT_EMPTY_PATH|sync, mask, &x))
	}
	return x.Uid == want.UID && x.Gid == want.GID && uint32(x.Mode) == want.Mode, err
}

package fuse

import (
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/pathfd"
	"github.com/capstan-fs/capstan/fuse/internal/replay"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/wire"
)

// revalidator ends the timeout of a dentry without the lock of its directory, which
// NOTIFY_INVAL_ENTRY needs (N4). A thread of the mount process looks the name up through the mount:
//
//	openat(dir, name) ─▶ GETATTR dir ─▶ ESTALE       the kernel retries and ignores timeouts (N8)
//	                  ─▶ GETATTR dir ─▶ attributes
//	                  ─▶ LOOKUP name ─▶ same inode, timeout 0
//
// Revalidation takes no lock (N3), and the dentry keeps whatever is mounted on it. A negative dentry
// is dropped without a LOOKUP; the thread then queues for the directory's lock and is left there.
type revalidator struct {
	fs         *fileSystem
	mountpoint *mountpoint

	active atomic.Int32 // threads in a walk
	mu     sync.Mutex
	walks  map[uint32]*ownWalk // by thread
}

// ownWalk is a path walk of the mount process. Its requests are answered without asking a rank.
type ownWalk struct {
	target  place // the dentry to revalidate; zero for a walk that only opens a directory
	thread  atomic.Uint32
	retried atomic.Bool // it was answered ESTALE
	over    atomic.Bool // nobody waits for its result

	file wire.Ino      // see withFile
	size atomic.Uint64 // in the last reply to its GETATTR
	hold atomic.Pointer[inodeHold]
}

const (
	maxOwnWalks  = 1024 // threads; beyond it a name is left to its timeout
	walkPoll     = 200 * time.Microsecond
	walkAttempts = 3
)

var (
	errNotRetried = errors.New("the walk did not reach the directory")
	errStopped    = errors.New("stopped")
)

// Revalidate implements client.Revalidator.
func (r *revalidator) Revalidate(dir wire.Ino, names []string, stop <-chan struct{}) error {
	for _, node := range r.fs.places.nodes(dir) {
		if err := r.revalidateIn(node, names, stop); err != nil {
			return err
		}
	}
	return nil
}

// AwaitReply implements client.Revalidator.
func (r *revalidator) AwaitReply(request uint64) { r.fs.dev.awaitReply(request) }

func (r *revalidator) revalidateIn(node uint64, names []string, stop <-chan struct{}) error {
	dir, err := r.openDir(node)
	if err != nil {
		return err
	}
	for _, name := range names {
		for range walkAttempts {
			if err = r.revalidateName(dir, place{node, name}, stop); !errors.Is(err, errNotRetried) {
				break
			}
		}
		if err != nil {
			break
		}
	}
	return errors.Join(err, unix.Close(dir))
}

// openDir opens a directory by the path under which the kernel has it.
func (r *revalidator) openDir(node uint64) (fd int, err error) {
	path, ok := r.fs.places.path(node)
	if !ok {
		return -1, errors.New("the directory has no path in this mount")
	}
	defer r.begin(&ownWalk{})()
	fd, err = r.mountpoint.open()
	for ; err == nil && len(path) > 0; path = path[1:] {
		parent := fd
		fd, err = pathfd.Open(parent, path[0])
		err = errors.Join(err, unix.Close(parent))
	}
	if err != nil {
		return -1, fmt.Errorf("open the directory through %s: %w", r.mountpoint.dir, err)
	}
	return fd, nil
}

func (r *revalidator) revalidateName(dir int, target place, stop <-chan struct{}) error {
	if r.active.Load() >= maxOwnWalks {
		return fmt.Errorf("%d walks are waiting already", maxOwnWalks)
	}
	w := &ownWalk{target: target}
	defer w.over.Store(true)
	done := make(chan error, 1)
	go func() { done <- r.walk(dir, w) }()
	poll := time.NewTicker(walkPoll)
	defer poll.Stop()
	for {
		select {
		case err := <-done:
			return err
		case <-stop:
			return errStopped
		case <-poll.C:
			// The thread may have gone on to another walk while it was looked at.
			if th := w.thread.Load(); w.retried.Load() && thread.MissedDentryCache(th) && w.thread.Load() == th {
				return nil
			}
		}
	}
}

func (r *revalidator) walk(dir int, w *ownWalk) error {
	defer r.begin(w)()
	(&notifier{dev: r.fs.dev}).inode(w.target.dir, -1) // so that the walk starts with a GETATTR
	fd, err := pathfd.Open(dir, w.target.name)
	switch err {
	case nil:
		err = unix.Close(fd)
	case unix.ENOENT, unix.EXDEV:
		err = nil
	}
	if !w.retried.Load() {
		return errors.Join(errNotRetried, err)
	}
	return err
}

// begin makes the requests of the calling thread those of w until end is called.
func (r *revalidator) begin(w *ownWalk) (end func()) {
	runtime.LockOSThread()
	thread := uint32(unix.Gettid())
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.walks == nil {
		r.walks = map[uint32]*ownWalk{}
	}
	r.walks[thread] = w
	w.thread.Store(thread)
	r.active.Add(1)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.walks, thread)
		w.thread.Store(0)
		r.active.Add(-1)
		runtime.UnlockOSThread()
	}
}

// walkOf returns the walk that a request belongs to, or nil for a request of an application.
func (r *revalidator) walkOf(h *fuse.InHeader) *ownWalk {
	if r.active.Load() == 0 {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.walks[h.Pid]
}

func (r *revalidator) getAttr(w *ownWalk, node uint64, out *fuse.AttrOut) fuse.Status {
	if node == w.target.dir && !w.retried.Swap(true) {
		return fuse.Status(unix.ESTALE)
	}
	if node == backDoorNode {
		fillBackDoor(&out.Attr)
		return fuse.OK
	}
	a, err := r.fs.c.CachedAttr(r.fs.ino(node))
	r.fs.fillAttr(&out.Attr, &a)
	w.size.Store(a.Size)
	return status(err)
}

// getACL serves the permission check of a walk. An invalidation before the reply keeps the kernel
// from caching an ACL that may be old.
func (r *revalidator) getACL(node uint64, name string, dest []byte) (uint32, fuse.Status) {
	if node == backDoorNode {
		return 0, fuse.ENODATA
	}
	acl, current, err := r.fs.c.CachedXattr(r.fs.ino(node), name)
	if !current {
		(&notifier{dev: r.fs.dev}).inode(node, -1)
	}
	if err != nil {
		return 0, status(err)
	}
	return fit(acl, dest)
}

// lookup confirms what the kernel has under a name, without a timeout.
func (r *revalidator) lookup(w *ownWalk, at place, out *fuse.EntryOut) fuse.Status {
	if w.file != 0 {
		return r.lookupFile(w, at.dir, out)
	}
	node, isDir := r.fs.places.nodeAt(at)
	if w.over.Load() || at != w.target && !isDir {
		return replay.KeepDentry
	}
	ino := r.fs.ino(node)
	if at == w.target {
		ino = r.fs.c.TrustedIno(r.fs.ino(at.dir), at.name)
	}
	e, err := r.fs.c.CachedEntry(ino, isDir && ino == r.fs.ino(node))
	if err != nil {
		return status(err)
	}
	r.fs.fillEntry(out, &e)
	if e.Attr.Mode&unix.S_IFMT == unix.S_IFDIR {
		out.NodeId, _ = r.fs.places.again(node)
	}
	return fuse.OK
}

var _ client.Revalidator = (*namer)(nil)

package fuse

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/inotify"
	"github.com/capstan-fs/capstan/fuse/internal/pathfd"
	"github.com/capstan-fs/capstan/fuse/internal/replay"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// pretended are the requests that a pretender serves. Its ENOSYS to another would turn that off for all.
var pretended = opSet("LOOKUP", "GETATTR", "GETXATTR", "MKNOD", "MKDIR", "UNLINK", "RMDIR", "RENAME", "SETATTR",
	"REMOVEXATTR", "OPEN", "FLUSH")

// inotifier is the mount option inotify. It runs the thread of package replay, and routes its requests.
type inotifier struct {
	follower  *inotify.Follower
	replayer  *replay.Replayer
	pretender *replay.Pretender
	point     *mountpoint
	mounted   *mountState
	server    *fuse.ProtocolServer // of the pretender
	state     *mountstate.State    // or nil
	readOnly  bool                 // as mounted

	thread atomic.Uint32
	former []uint32 // that thread in earlier processes
}

// attachInotify is called before any request but INIT is served.
func (s *Server) attachInotify(cfg Config, o options) error {
	if !o.inotify || s.fs.c.ReadOnly() { // nothing changes in a snapshot
		return nil
	}
	replayer := replay.New(replayedMount{s.fs, &s.point}, s.point.dev, s.log)
	n := &inotifier{replayer: replayer, pretender: replayer.Pretender(), point: &s.point, mounted: &s.fs.mounted,
		readOnly: o.flags&unix.MS_RDONLY != 0}
	if s.succession != nil {
		n.state = s.succession.State
		n.former = slices.Clone(n.state.Inotify.Threads[:])
	}
	n.follower = inotify.New(surveyor{s.fs.c}, n.replayer, s.point.dev, n.state, s.log)
	n.server = fuse.NewProtocolServer(n.pretender, logPanics(*deviceOptions(cfg, o), s.log))
	if _, st := n.server.HandleRequest([][]byte{s.dev.init}, [][]byte{make([]byte, maxHead)}); !st.Ok() {
		return fmt.Errorf("mount option inotify: repeat the kernel's INIT request: %v", st)
	}
	s.dev.inotify = n
	return nil
}

// startInotify returns when the thread has found that it can do its work.
func (s *Server) startInotify() error {
	n := s.dev.inotify
	if n == nil {
		return nil
	}
	ctx, stop := context.WithCancel(context.Background())
	go func() {
		<-s.done
		stop()
	}()
	started := make(chan error)
	go n.run(ctx, started)
	if err := <-started; err != nil {
		return fmt.Errorf("mount option inotify: %w", err)
	}
	return nil
}

func (n *inotifier) run(ctx context.Context, started chan<- error) {
	runtime.LockOSThread()              // never unlocked: it gets a working directory of its own
	if unix.Gettid() == unix.Getpid() { // that of the first thread would count as the process's
		defer runtime.UnlockOSThread()
		other := make(chan error)
		go n.run(ctx, other)
		started <- <-other
		return
	}
	n.thread.Store(uint32(unix.Gettid()))
	defer n.thread.Store(0)
	if state := n.state; state != nil {
		state.Inotify.Threads[int(state.Generation)%len(state.Inotify.Threads)] = n.thread.Load()
	}
	err := unix.Unshare(unix.CLONE_FS)
	if err == nil && n.readOnly {
		err = makeSuperblockWritable(n.point)
	}
	if err == nil {
		err = n.replayer.Probe()
	}
	started <- err
	if err == nil {
		n.follower.Run(ctx)
	}
}

// makeSuperblockWritable leaves the mount itself read-only, and so all its copies in other namespaces.
func makeSuperblockWritable(point *mountpoint) error {
	root, err := point.open()
	if err != nil {
		return err
	}
	defer pathfd.Close(root)
	config, err := unix.Fspick(root, "", unix.FSPICK_CLOEXEC|unix.FSPICK_EMPTY_PATH)
	if err != nil {
		return fmt.Errorf("a read-only mount needs Linux 5.12: fspick: %w", err)
	}
	return errors.Join(unix.FsconfigSetFlag(config, "rw"), unix.FsconfigReconfigure(config), unix.Close(config))
}

// route returns the server of a request, or else the error to answer with.
func (n *inotifier) route(usual *fuse.ProtocolServer, req []byte) (*fuse.ProtocolServer, syscall.Errno) {
	op, p := opcode(req), n.pretender
	node, caller := binary.NativeEndian.Uint64(req[16:]), binary.NativeEndian.Uint32(req[32:])
	own := caller != 0 && caller == n.thread.Load()
	// The kernel may also write a program's dirty pages back in the name of that thread (W6).
	replays := pretended[op%numOps] || isChange(req) && op != opWrite
	switch {
	case own && !replay.IsStandIn(node) && (!replays || p.Truthful() && !isChange(req)):
		return usual, 0
	case own && pretended[op%numOps]:
		return n.server, 0
	case node == replay.OutsideNode && op == opLookup: // see Pretender.ConfirmOutside
		return usual, 0
	case own || replay.IsStandIn(node):
		return nil, syscall.EIO
	case replays && caller != 0 && slices.Contains(n.former, caller) && thread.Killed(caller):
		return nil, syscall.Errno(replay.KeepDentry) // its process has died in the middle of a replay (IN1)
	case n.readOnly && needsWriteAccess(req) && n.mounted.refresh().readOnly:
		return nil, syscall.EROFS // a bind mount of it may have been made writable
	}
	n.follower.NoteCaller(caller)
	p.AwaitAttrs()
	return usual, 0
}

func needsWriteAccess(req []byte) bool {
	op := opcode(req)
	if op == opOpen && len(req) >= inHeader+4 && binary.NativeEndian.Uint32(req[inHeader:])&unix.O_ACCMODE != unix.O_RDONLY {
		return true
	}
	return op != opIoctl && op != opWrite && isChange(req)
}

// replaysIn reports whether names in a directory must get no timeout at the moment. n may be nil.
func (n *inotifier) replaysIn(dir uint64) bool { return n != nil && n.pretender.Concerns(dir) }

// hasStandInAt reports whether the kernel still has one under a name. n may be nil.
func (n *inotifier) hasStandInAt(at place) bool {
	return n != nil && n.pretender.HasStandInAt(replay.Place{Dir: at.dir, Name: at.name})
}

// resize runs fn, which changes the kernel's size of a file, again if a replay may have undone that. n may
// be nil.
func (n *inotifier) resize(fn func()) {
	if n == nil {
		fn()
		return
	}
	for again := true; again; {
		before := n.pretender.AwaitAttrs()
		fn()
		again = n.pretender.AwaitAttrs() != before
	}
}

// pause keeps the thread out of the mount until resume is called. It gives up after a while. n may be nil.
func (n *inotifier) pause() (resume func()) {
	if n == nil {
		return func() {}
	}
	return n.replayer.Pause()
}

// beforeUnmount keeps the thread from making the mount busy for a moment. n may be nil.
func (n *inotifier) beforeUnmount() { time.AfterFunc(time.Second, n.pause()) }

// BeforeUnmount is for a mount that another process is about to unmount.
func (s *Server) BeforeUnmount() { s.dev.inotify.beforeUnmount() }

// InotifyStats are zero without the mount option inotify.
func (s *Server) InotifyStats() inotify.Stats {
	if s.dev.inotify == nil {
		return inotify.Stats{}
	}
	return s.dev.inotify.follower.Stats()
}

// surveyor implements inotify.Client.
type surveyor struct{ *client.Client }

func (surveyor) Changes(ino wire.Ino) bool { return ino != 0 && !client.InSnapshot(ino) }

func (s surveyor) Survey(ctx context.Context, ino wire.Ino, limit int) ([]changes.Entry, error) {
	return s.Client.Survey(&client.Caller{Op: "inotify", Ino: ino, Cancel: ctx.Done()}, ino, limit)
}

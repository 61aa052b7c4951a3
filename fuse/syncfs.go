package fuse

import (
	"context"
	"encoding/binary"
	"strings"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
)

// The kernel passes syncfs(2) on only if it offers HAS_SYNCFS (F13). But `sync -f` opens its argument
// first, and the mount answers that program once its changes are durable.

const (
	opSyncfs  = 50
	capSyncfs = 1 << 44 // FUSE_HAS_SYNCFS, offered only to root
)

// flushFor flushes for a caller, unless that is killed.
func (fs *fileSystem) flushFor(h *fuse.InHeader) fuse.Status {
	caller := h.Pid
	return fs.flush(func() bool { return fs.killed(caller) })
}

// syncAll is flushFor that also fails if the caller has lost changes. With tell, those count as reported.
func (fs *fileSystem) syncAll(h *fuse.InHeader, tell bool) fuse.Status {
	flushed := fs.flushFor(h)
	k := fs.callerWith(h, true)
	if err := fs.c.Vouch(&k, tell); err != nil {
		fs.log.Warn().Err(err).Uint32("uid", k.UID).Uint32("pid", k.PID).Msg("a sync fails: see `capstan lost`")
		return fuse.EIO
	}
	return flushed
}

func (fs *fileSystem) syncByXattr(h *fuse.InHeader, name string) fuse.Status {
	if name == userxattr.Flush {
		return fs.flushFor(h)
	}
	return fs.syncAll(h, true)
}

// syncfs serves SYNCFS. The kernel also sends it for sync(2) and at an unmount, and then drops the result.
// `capstan sync` asks the mount again, and goes by the second answer.
func (fs *fileSystem) syncfs(h *fuse.InHeader) fuse.Status {
	return fs.syncAll(h, thread.SyncsFileSystem(h.Pid) && !thread.Runs(h.Pid, "capstan"))
}

// flush makes all changes durable. It gives up if write-back stands still, or nobody waits any more.
func (fs *fileSystem) flush(abandoned func() bool) fuse.Status {
	limit, stop := context.WithTimeout(context.Background(), client.FlushStall)
	defer stop()
	ctx, cancel := fs.c.WhileFlushing(limit)
	defer cancel()
	go func() {
		for tick := time.Tick(100 * time.Millisecond); !abandoned(); {
			select {
			case <-ctx.Done():
				return
			case <-tick:
			}
		}
		cancel()
	}()
	if err := fs.c.Flush(ctx); err != nil {
		fs.log.Error().Err(err).Msg("a sync or an unmount goes on although some changes are not durable")
		return fuse.EIO
	}
	return fuse.OK
}

// unmounting implements hold.Mount.
type unmounting struct{ fs *fileSystem }

func (u unmounting) Flush(abandoned func() bool) { u.fs.flush(abandoned) }
func (u unmounting) Durable() bool               { return u.fs.c.Durable() }
func (u unmounting) Ended() bool                 { return u.fs.dev.ended() }

// beforeStatfs stands in for the hold where there is no ustat(2), as on arm64. umount(8) calls
// statfs first, and goes on whatever the result.
func (fs *fileSystem) beforeStatfs(h *fuse.InHeader) {
	if fs.hold.Broken() && thread.Runs(h.Pid, "umount") {
		fs.flushFor(h)
	}
	if fs.dev.inotify != nil && thread.Runs(h.Pid, "umount") && fs.callerOf(h).UID == 0 {
		fs.dev.inotify.beforeUnmount()
	}
}

// beforeOpen flushes for `sync -f`. Few other programs open with its flags, and only they pay for a
// look into /proc.
func (fs *fileSystem) beforeOpen(in *fuse.OpenIn) fuse.Status {
	const telling = unix.O_NONBLOCK | unix.O_DIRECTORY | unix.O_NOFOLLOW
	if in.Flags&telling != unix.O_NONBLOCK || !thread.Runs(in.Pid, "sync", "busybox") {
		return fuse.OK
	}
	if !thread.MayHaveArgument(in.Pid, isFileSystemFlag) {
		return fuse.OK // it calls fsync
	}
	// If it cannot open a file for reading, it tries again for writing. That attempt must fail too.
	isLastAttempt := in.Opcode != opOpen || in.Flags&unix.O_ACCMODE != unix.O_RDONLY
	return fs.syncAll(&in.InHeader, isLastAttempt)
}

// attrTimeout is how long the kernel may keep attributes. It opens a FIFO by itself, so the GETATTR of its permission
// check is all that the mount sees of `sync -f FIFO`.
func attrTimeout(a *client.Attr) time.Duration {
	if isFIFO(a) {
		return 0
	}
	return a.TTL
}

func isFIFO(a *client.Attr) bool { return a.Mode&unix.S_IFMT == unix.S_IFIFO }

// beforeGetattr is beforeOpen for a FIFO.
func (fs *fileSystem) beforeGetattr(h *fuse.InHeader, a *client.Attr) fuse.Status {
	if !isFIFO(a) || !thread.Runs(h.Pid, "sync") || !thread.MayHaveArgument(h.Pid, isFileSystemFlag) {
		return fuse.OK
	}
	return fs.syncAll(h, thread.OpensForWriting(h.Pid))
}

// isFileSystemFlag matches -f, also among other short options, and --file-system, which may be abbreviated.
func isFileSystemFlag(arg string) bool {
	if long, isLong := strings.CutPrefix(arg, "--"); isLong {
		return strings.HasPrefix(long, "f")
	}
	return strings.HasPrefix(arg, "-") && strings.Contains(arg, "f")
}

// syncer is a file system that serves SYNCFS, which go-fuse does not know.
type syncer interface {
	syncfs(*fuse.InHeader) fuse.Status
}

func (d *device) answerSyncfs(j *job, fs syncer) {
	var h fuse.InHeader
	st := fuse.EINVAL
	if _, err := binary.Decode(j.slot.Request(), binary.NativeEndian, &h); err == nil {
		st = fs.syncfs(&h)
	}
	j.answered(0, unix.Errno(st))
	d.answer(j, opSyncfs, [][]byte{j.head[:outHeader]}, outHeader)
}

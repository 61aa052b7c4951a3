package fuse

import (
	"encoding/binary"
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/changes"
)

const (
	maxStreams       = 1024
	maxStreamsOfUser = 128
	streamWait       = time.Second
	ioctlOnDirectory = 1 << 4 // FUSE_IOCTL_DIR
)

// streams serve `capstan watch`. Each belongs to an open directory, so the kernel has checked that its user
// may list that. After a takeover the next call starts a new stream, which begins with a gap.
type streams struct {
	mu     sync.Mutex
	byFile map[*handle]*stream
	byUser map[uint32]int
}

type stream struct {
	queue *changes.Queue
	uid   uint32
	stop  func()
}

// readsChanges reports whether an IOCTL request is that of a stream.
func readsChanges(req []byte) bool {
	return len(req) >= inHeader+16 && binary.NativeEndian.Uint32(req[inHeader+12:]) == changes.Ioctl
}

func (fs *fileSystem) readChanges(h *handle, in *fuse.IoctlIn) fuse.Status {
	const ioctlOutBytes = 16
	if in.Flags&ioctlOnDirectory == 0 {
		return fuse.ENOTDIR
	}
	k := fs.callerOf(&in.InHeader)
	s := fs.streams.of(fs, h, k.UID)
	if s == nil {
		return fuse.Status(unix.EMFILE)
	}
	select {
	case <-s.queue.Ready():
	case <-k.Cancel:
	case <-time.After(streamWait):
	}
	page := changes.EncodePage(s.queue.Take(changes.PageEvents))
	return status(fs.dev.reply(in.Unique, append(make([]byte, ioctlOutBytes), page...)))
}

// of returns nil if a new stream would exceed a limit.
func (t *streams) of(fs *fileSystem, h *handle, uid uint32) *stream {
	t.mu.Lock()
	defer t.mu.Unlock()
	if s := t.byFile[h]; s != nil || len(t.byFile) >= maxStreams || t.byUser[uid] >= maxStreamsOfUser {
		return s
	}
	if t.byFile == nil {
		t.byFile, t.byUser = map[*handle]*stream{}, map[uint32]int{}
	}
	s := &stream{queue: changes.NewQueue(), uid: uid}
	s.stop = fs.c.WatchOpen(h.f, s.queue)
	t.byFile[h] = s
	t.byUser[uid]++
	return s
}

func (t *streams) release(h *handle) {
	t.mu.Lock()
	defer t.mu.Unlock()
	s := t.byFile[h]
	if s == nil {
		return
	}
	s.stop()
	delete(t.byFile, h)
	if t.byUser[s.uid]--; t.byUser[s.uid] == 0 {
		delete(t.byUser, s.uid)
	}
}

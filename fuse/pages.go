package fuse

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

var _ client.Pager = (*notifier)(nil)

// cachePolicy chooses the handles that use the page cache.
func cachePolicy(p protocol, o options) client.CachePolicy {
	switch {
	case o.noRWCache:
		return client.CacheReaders
	case p.flags&fuse.CAP_DIRECT_IO_ALLOW_MMAP == 0:
		return client.CacheMappable
	}
	return client.CacheLargeFiles
}

// Policy implements client.Pager.
func (n *notifier) Policy() client.CachePolicy { return n.policy }

// DropPages implements client.Pager.
func (n *notifier) DropPages(ino wire.Ino, off, end uint64) {
	n.inodeRange(uint64(ino), int64(off), int64(end-off))
	if n.dev.protocol.minor < minorWritebackInPlace {
		n.dev.awaitWriteBack(ino)
	}
}

// Peek implements client.Pager.
func (n *notifier) Peek(ino wire.Ino, off uint64, size int) []byte {
	return n.dev.retrieve(ino, off, size)
}

// Refresh implements client.Pager.
func (n *notifier) Refresh(ino wire.Ino, name string) error {
	if name != "" {
		return fmt.Errorf("refresh %q: files are refreshed by number", name)
	}
	return n.own.withFile(ino, n.own.adoptSize)
}

// writtenBack returns the node whose mapped pages a request writes back, or 0.
func writtenBack(req []byte) uint64 {
	const node, flagsAt = 16, inHeader + 20
	if opcode(req) != opWrite || len(req) < flagsAt+4 || binary.NativeEndian.Uint32(req[flagsAt:])&fuse.WRITE_CACHE == 0 {
		return 0
	}
	return binary.NativeEndian.Uint64(req[node:])
}

// awaitWriteBack waits for write-back that had begun before an invalidation. Older kernels write
// from a copy of the page, so the invalidation does not wait for it. Each round lets in requests
// that the kernel has held back; the rounds are limited because new ones may come for ever.
func (d *device) awaitWriteBack(ino wire.Ino) {
	for range 16 {
		d.readQueue(ino)
		var requests []uint64
		d.open.each(func(j *job) {
			if j.writeBack == uint64(ino) {
				requests = append(requests, j.unique)
			}
		})
		if len(requests) == 0 {
			return
		}
		for _, unique := range requests {
			d.awaitReply(unique)
		}
	}
}

// awaitReply returns when the reply to a request has been written.
func (d *device) awaitReply(unique uint64) {
	for pause := 50 * time.Microsecond; d.pending(unique); pause = min(2*pause, 5*time.Millisecond) {
		time.Sleep(pause)
	}
}

// syncPages logs a failure to bring mappings up to date. The lock request has its own result.
func (fs *fileSystem) syncPages(err error) {
	if err != nil && !errors.Is(err, client.ErrInterrupted) && !errors.Is(err, client.ErrClosed) {
		fs.log.Warn().Err(err).Msg("cannot bring an open file up to date at a file lock")
	}
}

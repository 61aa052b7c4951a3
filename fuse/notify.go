package fuse

import (
	"encoding/binary"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

var _ client.Namer = (*namer)(nil)

// notifier tells the kernel what its caches may not keep. Each notification is a write of
// its own, so one that blocks (F1) does not hold up the others.
type notifier struct {
	aliases *aliases
	*backgroundLimit

	dev    *device
	places *places
	grows  *atomic.Bool // Size works: see Server.warmPoll
	own    *revalidator
	policy client.CachePolicy
}

// Attrs voids attributes; pages stay. It never blocks (F2).
func (n *notifier) Attrs(ino wire.Ino) {
	n.inode(n.places.first(ino), -1)
	for _, id := range n.places.others(ino) {
		n.inode(id, -1)
	}
}

// Pages voids attributes and all pages, dirty ones being written first. It blocks while a
// READ, or a WRITE of part of a page, is parked (F1, F3).
func (n *notifier) Pages(ino wire.Ino) { n.inode(uint64(ino), 0) }

// Size makes the kernel believe that a file is no shorter. It is done by FUSE_NOTIFY_STORE of the last byte,
// which makes the file as long before it takes what is stored (S2). That cannot be read: nothing is stored,
// and no byte can come to be older than one that the kernel has. The page that it may have made for that goes again.
func (n *notifier) Size(ino wire.Ino, size uint64) {
	const head = 16 + 24
	page := uint64(os.Getpagesize())
	var b [head]byte
	binary.NativeEndian.PutUint32(b[0:], head+1)
	binary.NativeEndian.PutUint32(b[4:], 4) // FUSE_NOTIFY_STORE; unique 0: a notification
	binary.NativeEndian.PutUint64(b[16:], uint64(ino))
	binary.NativeEndian.PutUint64(b[24:], size-1)
	binary.NativeEndian.PutUint32(b[32:], 1)
	n.dev.inotify.resize(func() { _ = n.dev.notify(b[:], nothing()) }) // EFAULT
	if size > page {
		n.inode(uint64(ino), int64((size-1)&^(page-1)))
	}
}

// Grows implements client.Notifier.
func (n *notifier) Grows() bool { return n.grows.Load() }

// nothing is a byte of memory that cannot be read.
var nothing = sync.OnceValue(func() []byte {
	b, err := unix.Mmap(-1, 0, 1, unix.PROT_NONE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil // Size does not work then
	}
	return b
})

// inode voids attributes, and what pages lie from off on; below 0: none.
func (n *notifier) inode(id uint64, off int64) { n.inodeRange(id, off, 0) }

// inodeRange is inode for length bytes; 0: to the end.
func (n *notifier) inodeRange(id uint64, off, length int64) {
	b := invalInode(id, off, length)
	if off < 0 {
		_ = n.dev.notifyQuickly(b[:]) // as below
		return
	}
	_ = n.dev.notify(b[:]) // ENOENT: it does not have the inode
}

func invalInode(id uint64, off, length int64) (b [16 + 24]byte) {
	binary.NativeEndian.PutUint32(b[0:], uint32(len(b)))
	binary.NativeEndian.PutUint32(b[4:], 2) // FUSE_NOTIFY_INVAL_INODE; unique 0: a notification
	binary.NativeEndian.PutUint64(b[16:], id)
	binary.NativeEndian.PutUint64(b[24:], uint64(off))
	binary.NativeEndian.PutUint64(b[32:], uint64(length))
	return b
}

// Prune lets the kernel drop the inode if nobody uses it. Kernels before FUSE 7.45 refuse
// and keep it until memory is short.
func (n *notifier) Prune(ino wire.Ino) {
	if n.dev.protocol.minor < minorPrune {
		return
	}
	const size = 16 + 16 + 8
	b := make([]byte, size)
	binary.NativeEndian.PutUint32(b[0:], size)
	binary.NativeEndian.PutUint32(b[4:], 9) // FUSE_NOTIFY_PRUNE; unique 0: a notification
	binary.NativeEndian.PutUint32(b[16:], 1)
	binary.NativeEndian.PutUint64(b[32:], uint64(ino))
	n.dev.notify(b)
}

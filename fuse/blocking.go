package fuse

import (
	"encoding/binary"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/quick"
)

// A system call that Go's scheduler is told of wakes its monitor thread, which costs a tenth of a
// cached request. A raw call avoids that, but holds up garbage collection until it returns. So it
// is only for calls that are short and cannot wait for this process.

// maxQuickEviction is the largest file whose pages the kernel may drop within a raw call.
const maxQuickEviction = 1 << 20

// replyMayBlock reports whether the kernel may wait for a page or an inode when it takes the reply.
func replyMayBlock(req []byte) bool {
	const openFlagsAt = inHeader + 32
	op := opcode(req)
	if op != opWrite || len(req) < openFlagsAt+4 {
		return background[op%numOps] && op != opReleasedir
	}
	mayBeAsync := binary.NativeEndian.Uint32(req[openFlagsAt:])&unix.O_DIRECT != 0
	return writtenBack(req) != 0 || mayBeAsync
}

// notifyQuickly is notify for a notification that cannot block (F2).
func (d *device) notifyQuickly(b []byte) error {
	var err error
	if e := d.conn.Control(func(fd uintptr) { _, err = quick.Write(int(fd), b) }); e != nil {
		return e
	}
	return err
}

// quickRelease lets a RELEASE be answered by a raw call. The reply may evict the inode, but then no
// page of it waits for us: page I/O holds an open file, and that holds the inode.
func (d *device) quickRelease(unique uint64) {
	if j := d.open.get(unique); j != nil {
		j.mayBlock = false
	}
}

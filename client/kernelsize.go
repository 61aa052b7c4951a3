package client

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// A reply to GETATTR does not always change the kernel's size of a file (S1). lseek then goes by the
// old size, and so does a stat while another thread is resizing the file (S4). A read returns zeros
// up to the old size, if the kernel ignores the short READ too (S3). So after a change by another
// host, the kernel gets the size before the reply: a larger one by a notification (teach), a smaller
// one by a stat of the mount process's own, repeated until it has taken effect.

// shrinkLimit bounds the wait for that stat, whose path walk may need a lock that the caller holds.
const shrinkLimit = time.Second

// kernelSize says how the kernel's size of a file may be wrong, besides Inode.most.
type kernelSize struct {
	short   bool   // the file has grown
	unknown bool   // after a takeover or a short READ, or beside a truncation
	stuckAt uint64 // Inode.most when it could not be lowered

	adoptions uint32 // counts SizeAdopted

	// The thread that may still be applying the reply to its truncation, and since when.
	truncater   uint32
	truncatedAt int64
}

// statBy notes that a thread asks for a stat. Until a truncating thread has applied its reply, the
// kernel shows others the size from before, which may lack another host's change.
func (s *kernelSize) statBy(thread uint32, now int64) {
	if s.truncater != 0 && s.truncater != thread && now-s.truncatedAt < int64(shrinkLimit) {
		s.unknown = true
	}
	s.truncater = 0
}

func (in *Inode) kernelSizeTooLarge() bool {
	return in.kernelSize.unknown || in.most > in.statSize() && in.most != in.kernelSize.stuckAt
}

// awaitNotified waits until no teach is under way. It may drop the lock.
func (c *Client) awaitNotified(k *Caller, in *Inode) error {
	for in.teaching.begun > in.teaching.ended {
		k.why = reason{kind: waitKernel, ino: in.ino}
		if err := c.await(k, in.teaching.over.wait()); err != nil {
			return err
		}
	}
	return nil
}

// shrinkKernelSize makes the kernel adopt the cached size if its own may be larger. No teach is under
// way when it begins, as that may carry an older size, or when it returns. It may drop the lock.
func (c *Client) shrinkKernelSize(k *Caller, in *Inode) error {
	if err := c.awaitNotified(k, in); err != nil {
		return err
	}
	pager, most := c.pages.pager, in.most
	if pager == nil || !in.kernelSizeTooLarge() {
		return nil
	}
	done, adoptions := make(chan struct{}), in.kernelSize.adoptions
	limit := time.AfterFunc(shrinkLimit, func() { close(done) })
	go func() {
		if err := pager.Refresh(in.ino, ""); err != nil {
			c.log.Debug().Err(err).Stringer("ino", in.ino).Msg("the kernel's size of a file may stay too large")
		}
		if limit.Stop() {
			close(done)
		}
	}()
	k.why = reason{kind: waitKernel, ino: in.ino}
	if err := c.await(k, done); err != nil {
		return err
	}
	if in.kernelSize.adoptions == adoptions {
		in.kernelSize.unknown, in.kernelSize.stuckAt = false, most
	}
	return c.awaitNotified(k, in)
}

// SizeAdopted reports the size that the kernel was seen to have after a Pager's Refresh.
func (c *Client) SizeAdopted(ino wire.Ino, size uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if in := c.inodes[ino]; in != nil {
		if size == in.statSize() { // otherwise the kernel may have been given another size since
			in.most = size
		}
		in.most = max(in.most, size, in.statSize())
		in.kernelSize = kernelSize{short: size < in.statSize(), adoptions: in.kernelSize.adoptions + 1}
	}
}

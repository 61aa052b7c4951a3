package client

import (
	"errors"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// NameDropper is a Notifier that can make a kernel without NOTIFY_PRUNE forget a deleted file.
type NameDropper interface {
	// Prunes reports whether Notifier.Prune works.
	Prunes() bool
	// DropNames removes the kernel's names of a file that has no links, so that the kernel forgets
	// it after its last use. It may block. False: the kernel may have further names.
	DropNames(ino wire.Ino) bool
}

// nameDropper is nil unless the kernel cannot prune.
func (c *Client) nameDropper() NameDropper {
	if d, ok := c.notifier.(NameDropper); ok && !d.Prunes() {
		return d
	}
	return nil
}

// mayBeDeleted reports whether our cap may be all that keeps a file's space from being freed.
// Without Ls no revoke announces its last unlink.
func (in *Inode) mayBeDeleted() bool {
	return !in.isDir() && in.cap.id != 0 && (in.cap.implemented&caps.LinkShared == 0 || in.attr.Nlink == 0)
}

// linkChecks are the unused files that the kernel knows and that may be deleted. Their link count
// is read before the kernel is told anything: dropping a name detaches what is mounted on it.
type linkChecks struct {
	due     map[wire.Ino]struct{} // at most one for each cached inode
	running bool
}

// linkCheckDelay limits a file that others link all the time to two checks a second.
const linkCheckDelay = 500 * time.Millisecond

func (c *Client) checkLinksSoon(ino wire.Ino) {
	l := &c.linkChecks
	if l.due == nil {
		l.due = map[wire.Ino]struct{}{}
	}
	l.due[ino] = struct{}{}
	if !l.running {
		l.running = true
		time.AfterFunc(linkCheckDelay, c.runLinkChecks)
	}
}

func (c *Client) runLinkChecks() {
	c.mu.Lock()
	defer c.unlockFlush()
	l := &c.linkChecks
	due := l.due
	l.due = nil
	for ino := range due {
		err := c.checkLinks(ino)
		if errors.Is(err, ErrClosed) {
			return
		}
		if err != nil && !errors.Is(err, eSTALE) {
			c.log.Warn().Err(err).Stringer("ino", ino).Msg("read the link count of a file that may be deleted")
		}
	}
	if l.running = len(l.due) > 0; l.running {
		time.AfterFunc(linkCheckDelay, c.runLinkChecks)
	}
}

// checkLinks drops the lock while it waits.
func (c *Client) checkLinks(ino wire.Ino) error {
	in := c.inodes[ino]
	if in == nil || in.refs > 0 || in.nlookup == 0 || !in.mayBeDeleted() || c.closing {
		return nil
	}
	if c.mayAttr(in, wire.MaskLink) == NoRight {
		if err := c.fetch(&Caller{Op: "link check", Ino: ino}, in, wire.MaskLink); err != nil {
			return err
		}
	}
	if in.mayBeDeleted() {
		c.checkLinksSoon(ino) // until the kernel has forgotten it, or Ls is back
	}
	if in.attr.Nlink > 0 {
		return nil
	}
	kernel := c.nameDropper()
	if kernel == nil {
		c.prune(ino)
		return nil
	}
	c.unlockFlush()
	all := kernel.DropNames(ino)
	c.mu.Lock()
	if !all {
		c.surrender(in)
	}
	return nil
}

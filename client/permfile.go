package client

import (
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Permissions returns the current mode, owner and ACL of ino, for a caller that has no kernel to
// check them. Unlike Getattr it does not disturb other clients that write there.
func (c *Client) Permissions(k *Caller, ino wire.Ino) (perm.File, error) { return c.permFileOf(k, ino) }

// FlagsOf is InodeFlags for an inode that is not open.
func (c *Client) FlagsOf(k *Caller, ino wire.Ino) (wire.InodeFlags, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(ino)
	if err != nil {
		return 0, err
	}
	err = c.currentAuth(k, in)
	return in.flags, err
}

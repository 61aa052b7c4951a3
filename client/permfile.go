package client

import (
	"github.com/capstan-fs/capstan/internal/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Permissions returns the current mode, owner and ACL of ino, for a caller that has no kernel to
// check them. Unlike Getattr it does not disturb other clients that write there.
func (c *Client) Permissions(k *Caller, ino wire.Ino) (perm.File, error) { return c.permFileOf(k, ino) }

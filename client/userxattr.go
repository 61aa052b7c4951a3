package client

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/wire"
)

// CountsUsage reports whether somebody runs `capstan top`. Caller.Job then matters in every call.
func (c *Client) CountsUsage() bool { return c.files.Usage.Counting() }

// virtualXattr reads a name with the prefix namespace.Virtual.
func (c *Client) virtualXattr(k *Caller, ino wire.Ino, name string) ([]byte, error) {
	if InSnapshot(ino) {
		if name == userxattr.LiveLinks {
			return c.liveLinks(k, ino)
		}
		return viewed(c, k, ino, func(o *op.Op, ino wire.Ino) ([]byte, error) { return c.snaps.Vxattr(o, ino, name) })
	}
	return paced(c, k, ino, func(o *op.Op, in *inode.Inode) ([]byte, error) {
		if argument, isAbove := strings.CutPrefix(name, userxattr.SnapshotsAbove); isAbove {
			return c.snaps.Above(o, in, argument)
		}
		if uid, asksForUser := strings.CutPrefix(name, userxattr.HasUser); asksForUser {
			return c.hasUser(o, in, uid)
		}
		switch name {
		case userxattr.Lost:
			return c.lossesBelow(o, in)
		case userxattr.Accept, userxattr.AcceptAll:
			c.acceptLosses(o, name == userxattr.AcceptAll)
			return []byte("1"), nil
		case userxattr.Limits:
			limits, err := c.names.Quotas.Effective(o, in)
			if err != nil {
				return nil, err
			}
			return json.Marshal(limits)
		}
		return c.names.Vxattr(o, in, name)
	})
}

func (c *Client) liveLinks(k *Caller, ino wire.Ino) ([]byte, error) {
	text, err := c.virtualXattr(k, ino, wire.SnapInoXattr)
	if err != nil {
		return nil, err
	}
	live, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return nil, err
	}
	e, err := c.byNumber(k, wire.Ino(live), ".")
	switch {
	case errors.Is(err, syscall.ESTALE), errors.Is(err, syscall.ENOENT), errors.Is(err, syscall.EACCES):
		return []byte("0"), nil // or it has left the part of the tree that this client reaches
	case err != nil:
		return nil, err
	}
	c.Forget(e.Ino, 1)
	return fmt.Append(nil, e.Attr.Nlink), nil
}

// hasUser tells only administrators about other users.
func (c *Client) hasUser(o *op.Op, dir *inode.Inode, uid string) ([]byte, error) {
	if uid != fmt.Sprint(o.UID) && !permission.Administers(o) {
		return nil, syscall.EPERM
	}
	list, err := c.names.Vxattr(o, dir, userxattr.UsersBelow)
	switch {
	case err != nil:
		return nil, err
	case slices.Contains(strings.Fields(string(list)), uid):
		return []byte("1"), nil
	}
	return []byte("0"), nil
}

package client

import "github.com/capstan-fs/capstan/wire"

// storeBeforeReplace keeps a rename from putting a file whose data is only buffered in the place of
// another. If the client died then, both versions would be gone. ext4 does the same (auto_da_alloc).
// A rename to a name that seems free does not wait, but is made conditional on that.
func (c *Client) storeBeforeReplace(k *Caller, r *wire.Request, again bool) error {
	if r.Op != wire.OpRename || r.RenameFlags&wire.RenameNoReplace != 0 {
		return nil
	}
	c.mu.Lock()
	defer c.unlockFlush()
	return c.acrossEvictions(k, func() error {
		from, to := c.inodes[r.Ino], c.inodes[r.NewDir]
		if len(c.wb.bufs)+len(c.losses.Losses) == 0 || from == nil || to == nil {
			return nil
		}
		if r.RenameFlags&wire.RenameExchange != 0 {
			if err := c.storeNamed(k, to, r.NewName); err != nil {
				return err
			}
		} else if ino, right := c.mayName(to, r.NewName); ino == 0 && right != NoRight && !again {
			if r.Expect == nil {
				r.Expect = &wire.Expect{}
			}
			r.Expect.NewName = new(wire.Ino)
			return nil
		}
		return c.storeNamed(k, from, r.Name)
	})
}

// storeNamed waits until no change that follows can become durable before the data of a file.
func (c *Client) storeNamed(k *Caller, dir *Inode, name string) error {
	in, err := c.resolve(k, dir, name, false)
	if in == nil {
		return err
	}
	defer c.unref(in)
	c.flushInline(in, true) // it precedes the rename in the session and in the journal
	if err := c.settleData(k, in); err != nil {
		return err
	}
	return c.losses.takeUnreported(in)
}

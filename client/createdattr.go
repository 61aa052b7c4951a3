package client

import "github.com/capstan-fs/capstan/wire"

// CreatedAttr returns the attributes for the reply that first shows a file to the kernel. They are
// valid only if they have a TTL. The Notifier must then hold Attrs back until the reply is applied.
func (c *Client) CreatedAttr(ino wire.Ino) Attr {
	c.mu.Lock()
	defer c.mu.Unlock()
	in := c.inodes[ino]
	if in == nil || in.known || in.nlookup != 1 || in.attr.Sparse || c.bugs != nil {
		return Attr{}
	}
	in.known = true
	a := c.lookOf(in)
	if in.known = a.TTL > 0; in.known {
		in.show()
	}
	return a
}

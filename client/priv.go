package client

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// fileCaps are the privileges that running the file gives; whoever changes it ends them.
const fileCaps = "security.capability"

// killFileCaps removes them before a write: the kernel does not see a direct one coming.
// Without Xs it asks once per open file.
func (c *Client) killFileCaps(k *Caller, f *File) error {
	in := f.in
	has := func(all []wire.KV) bool {
		return slices.ContainsFunc(all, func(x wire.KV) bool { return x.Key == fileCaps })
	}
	all := in.xattrs
	if c.mayAttr(in, wire.MaskXattr) == NoRight {
		if f.askedCaps {
			return nil
		}
		var err error
		if all, err = c.xattrsOf(k, in.ino); err != nil {
			return err
		}
		f.askedCaps = true
	}
	if !has(all) {
		return nil
	}
	cl, err := c.do(k, &wire.Request{Op: wire.OpRmxattr, Ino: in.ino, Xname: fileCaps})
	c.doneWith(cl)
	if err == eNODATA {
		err = nil
	}
	return err
}

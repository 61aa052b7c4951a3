package client

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// handInAnew saves what was written to a file whose cap a rank has taken back to nothing, which it does when it cannot place
// what we declared: it is asked for another cap, by the file's number. If it does not know the file, that is in the log, and whoever
// has it open hears it from fsync and close.
func (c *Client) handInAnew(in *Inode) {
	in.homeless = true
	c.ref(in)
	life := c.gen
	go func() {
		c.mu.Lock()
		defer c.unlockFlush()
		defer c.unref(in)
		err := c.need(&Caller{Op: "hand in", Ino: in.ino}, in, nil, caps.FileWr, false)
		switch {
		case err == ErrClosed || life != c.gen: // an eviction has told of it
		case err == nil:
			c.flushData(in)
			c.tellWanted(in)
		default:
			c.losses.add(Loss{Path: c.pathHint(in), What: lostData, Bytes: uint64(c.dropBuffer(in)), file: in}, err)
			in.dirty, in.dirtySet, in.late, in.homeless = false, 0, wire.Time{}, false
			in.lose(err)
			c.log.Warn().Err(err).Stringer("ino", in.ino).Str("file", c.pathHint(in)).Uint64("size", in.attr.Size).
				Msg("the rank does not know a file that was written to here: another host has removed it, or it is lost")
		}
	}()
}

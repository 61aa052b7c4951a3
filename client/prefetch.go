package client

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// While a program opens one inline file after another, lookups and listings bring the data along, and
// the rest of each directory that it enters is fetched in the background.

const (
	walkOpens   = 2                  // cold opens that make a walk
	walkPause   = int64(time.Second) // without one, the walk is over
	maxPrefetch = maxInlineCache / 2 // bytes of one directory
)

// readAheadFiles recognises a walk.
type readAheadFiles struct {
	opens   int
	last    int64
	running bool // one directory at a time
}

func (a *readAheadFiles) walking(now int64) bool {
	return a.opens >= walkOpens && now-a.last < walkPause
}

// readAheadFlag returns the flag for a lookup or a listing.
func (c *Client) readAheadFlag() wire.ReqFlags {
	if c.inlines.ahead.walking(c.now()) {
		return wire.ReqReadAhead
	}
	return 0
}

// trustPrefetched gives a timeout to the attributes of a prefetched file that is new to the kernel,
// which saves a GETATTR before its open. As after a listing, their invalidation then waits until the
// thread has applied the reply.
func (c *Client) trustPrefetched(dir, in *Inode, e *Entry) {
	if e.TTL > 0 && in.inline.unread && !in.known && in.shownBy == nil && in.nlookup == 1 {
		in.shownBy = dir
		e.Attr = c.attrOf(in)
	}
}

// noteInlineOpen counts the first open of an inline file.
func (c *Client) noteInlineOpen(in *Inode) {
	if !in.inline.unread {
		return
	}
	a, now := &c.inlines.ahead, c.now()
	if in.inline.unread = false; now-a.last >= walkPause {
		a.opens = 0
	}
	a.opens, a.last = a.opens+1, now
	dir := c.inodes[in.parent]
	if !a.walking(now) || a.running || dir == nil || dir.dir == nil || len(dir.dir.parts) > 0 {
		return
	}
	if dir.cap.issued.Has(caps.FileShared) && dir.dir.prefetched != dir.dir.gen { // else others change it
		a.running, dir.dir.prefetched = true, dir.dir.gen
		c.ref(dir)
		go c.prefetch(dir)
	}
}

// prefetch lists a directory for its inline data. It ends early where there is little.
func (c *Client) prefetch(dir *Inode) {
	c.mu.Lock()
	defer c.unlockFlush()
	defer func() { c.inlines.ahead.running = false; c.unref(dir) }()
	k, cookie := &Caller{Op: "prefetch", Ino: dir.ino}, uint64(0)
	for bytes, rows := 0, 0; bytes < maxPrefetch && rows < c.cfg.MaxIdle/2 && c.readAheadFlag() != 0; {
		cl, err := c.do(k, &wire.Request{Op: wire.OpReaddir, Ino: dir.ino, Cookie: cookie, Max: chunk, Flags: wire.ReqReadAhead})
		if err != nil {
			c.log.Debug().Err(err).Stringer("ino", dir.ino).Msg("prefetch")
			return
		}
		entries, inline := cl.reply.Entries, 0
		for i := range entries {
			if in := c.inodes[entries[i].Ino]; in != nil && in.inline.data != nil {
				bytes, inline = bytes+len(in.inline.data), inline+1
			}
		}
		if cl.reply.End || inline <= len(entries)/8 {
			return
		}
		cookie, rows = entries[len(entries)-1].Cookie, rows+len(entries)
	}
}

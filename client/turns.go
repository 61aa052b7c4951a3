package client

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
)

// Wanted caps that a host does not use keep other hosts from buffering. So on a contended file,
// readers and appenders stop wanting them long before caps_wanted_delay.

const (
	// readerLinger is how long a reader wants Fr after its last read, while another host writes.
	readerLinger = 25 * time.Millisecond
	// shortTurn is the most appends of a turn that ends as soon as they are stored.
	shortTurn = 4
)

// turns is how this host has shared a file with others.
type turns struct {
	end     uint64 // of the last append
	appends uint8  // since another host's append, up to shortTurn+1
	short   bool   // this turn is expected to be short
	watched bool   // watchReader's timer runs
}

// followsWriter reports whether this host only reads a file that it may not cache.
func (in *Inode) followsWriter() bool {
	return in.opens.wr == 0 && in.cap.id != 0 && !in.cap.pending.Has(caps.FileCache)
}

// unusedCaps returns the caps that the open modes imply, but that are better left to other hosts.
func (in *Inode) unusedCaps(now int64) (unused caps.Bits) {
	if in.followsWriter() && in.nrd+in.parkedRd == 0 &&
		(!in.cap.pending.Has(caps.FileRd) || now-in.lastRd >= int64(readerLinger)) {
		unused |= caps.FileRd
	}
	if in.opens.app > 0 && in.cap.pending&writeBits == 0 && !in.append && !in.writing() {
		unused |= writeBits
		if in.nrd+in.parkedRd == 0 && !in.cap.pending.Has(caps.FileRd) {
			unused |= caps.FileRd
		}
	}
	return unused
}

// watchReader tells the rank when a reader beside a writer has paused.
func (c *Client) watchReader(in *Inode) {
	if in.turns.watched || !in.followsWriter() || !in.cap.pending.Has(caps.FileRd) {
		return
	}
	in.turns.watched = true
	time.AfterFunc(readerLinger, func() {
		c.mu.Lock()
		defer c.unlockFlush()
		in.turns.watched = false
		switch {
		case c.closing || c.inodes[in.ino] != in || !in.cap.told.Has(caps.FileRd):
		case in.wanted().Has(caps.FileRd):
			c.watchReader(in)
		default:
			c.update(in, 0)
		}
	})
}

// countAppend follows a buffered append. If hosts alternate, it is stored at once.
func (c *Client) countAppend(in *Inode, off, end uint64) {
	t := &in.turns
	if t.end != 0 && off > t.end { // another host has appended
		t.short, t.appends = t.appends <= shortTurn, 0
	}
	t.end, t.appends = end, min(t.appends, shortTurn)+1
	if t.short = t.short && t.appends <= shortTurn; t.short {
		c.flushData(in)
	}
}

// endTurn gives up the file caps unasked, which saves the next appender the rest of the quantum.
func (c *Client) endTurn(in *Inode) {
	in.turns.short = false
	in.cap.pending &^= caps.FileMask
	c.revoke(in)
}

func (in *Inode) turnIsOver() bool { return in.turns.short && !in.writing() && in.cutting == 0 }

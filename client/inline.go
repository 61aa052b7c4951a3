package client

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Small files whose data is in their inode; see docs/internals/inline.md. Such data never changes, so
// a copy is good for as long as the latest cap message says that the file is inline.

const maxInlineCache = 32 << 20 // besides the data of files that are in use

// inlineFile is the state of one inode.
type inlineFile struct {
	max     uint32 // it may become inline up to this size: we created it, and have stored nothing
	set     bool   // it is inline
	sending bool   // our flush has the data, and messages may not know of that yet
	unread  bool   // the data came ahead of any open
	data    []byte // nil: not cached
}

// inlineCache bounds the data of all inodes.
type inlineCache struct {
	bytes int
	queue []wire.Ino // oldest first; some have no data any more
	ahead readAheadFiles
}

// mayInline reports whether all of the file is in the buffer, and may go to the rank instead.
// A mapping writes back without Fw, so files that may have one stay out.
func (c *Client) mayInline(in *Inode, syncing bool) bool {
	const sole = caps.FileBuffer | caps.FileWr | caps.FileCache
	if !in.cap.issued.Has(sole) || !in.cap.pending.Has(caps.FileCache) || in.at.state != sessOpen || !in.usable() {
		return false
	}
	switch b := in.buf; {
	case b == nil || in.attr.Size > uint64(in.inline.max) || in.attr.Sparse || in.attr.Nlink == 0:
		return false
	case in.opens.wr > 0 && !syncing || in.opens.rw > 0 || in.mapping.mayBeDirty():
		return false
	default:
		return in.nwr+in.parked+in.cutting == 0 && in.dirty && in.dirtySet&wire.SetSize != 0 && !in.homeless && c.bugs == nil
	}
}

// flushInline sends the buffer with the size, and gives up writing (I1). It reports whether it could.
func (c *Client) flushInline(in *Inode, syncing bool) bool {
	if !c.mayInline(in, syncing) {
		return false
	}
	pieces, all := in.pieces(0, in.attr.Size)
	if !all {
		return false
	}
	data := make([]byte, in.attr.Size)
	lay(data, pieces)
	c.dropBuffer(in)
	in.inline = inlineFile{set: true, sending: true}
	in.giveUp(writeBits)
	u := c.makeUpdate(in, 0)
	u.Inline = data
	in.at.sendSoon(u)
	in.at.async.queue++
	c.cacheInline(in, data)
	in.save()
	return true
}

// applyInline takes what a cap message says, and removes the bits that must not be used (I4). The
// rank learns of that from the next UPDATE, and grants them again when they are wanted.
func (c *Client) applyInline(in *Inode, st *wire.InodeStat) {
	m, x := st.Cap, &in.inline
	if !m.Pending.Has(caps.FileWr | caps.FileBuffer) {
		x.max = 0 // others may write
	}
	x.sending = x.sending && st.TruncSeq == 0 // a truncation has come after it
	if x.set = m.Inline || x.sending; !x.set {
		c.uncacheInline(in)
		return
	}
	if x.data == nil && len(st.InlineData) > 0 {
		x.unread = in.opens.rd == 0
		c.cacheInline(in, st.InlineData)
	}
	if m.Pending &^= writeBits; x.data == nil || !m.Pending.Has(caps.FileCache) {
		m.Pending &^= caps.FileRd | caps.FileCache
	}
}

func (c *Client) cacheInline(in *Inode, data []byte) {
	ic := &c.inlines
	in.inline.data, ic.bytes = data, ic.bytes+len(data)
	for n := min(len(ic.queue), 8); n > 0; n-- {
		old := c.inodes[ic.queue[0]]
		cached := old != nil && old.inline.data != nil
		if cached && ic.bytes <= maxInlineCache && len(ic.queue) <= 2*len(c.inodes) {
			break
		}
		switch ic.queue = ic.queue[1:]; {
		case !cached:
		case ic.bytes <= maxInlineCache || old.refs > 0 || old.inline.sending || old.cap.job:
			ic.queue = append(ic.queue, old.ino)
		default:
			c.lose(old, caps.FileCache)
			old.giveUp(caps.FileRd | caps.FileCache)
			c.uncacheInline(old)
		}
	}
	ic.queue = append(ic.queue, in.ino)
}

func (c *Client) uncacheInline(in *Inode) {
	c.inlines.bytes -= len(in.inline.data)
	in.inline.data = nil
}

// readInline serves a read of an inline file. ok is false if the file is not inline, or no longer.
func (c *Client) readInline(k *Caller, f *File, off uint64, n int) (out []byte, ok bool, err error) {
	in := f.in
	if in.inline.set && (in.inline.data == nil || !in.paging.revoking) { // a revoke must not wait for us
		err = c.need(k, in, f, caps.FileRd, false)
	}
	if err != nil || !in.inline.set {
		return nil, false, err
	}
	data := in.inline.data[min(off, uint64(len(in.inline.data))):]
	n = min(n, len(data))
	return data[:n:n], true, nil
}

// inlineUnwanted returns the bits that an open file does not ask for, because they would make the
// rank move its data. A write that waits does ask.
func (in *Inode) inlineUnwanted() caps.Bits {
	if in.inline.set && in.parked == 0 {
		return writeBits
	}
	return 0
}

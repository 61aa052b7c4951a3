package issuer

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// In xsyn a loner stops writing but keeps its buffer. It flushes the size of what it has stored, and
// reports the size with its buffer separately. That one is only shown to a stat and never journaled,
// so the death of the writer cannot leave a tail of zeros.

// MayPause reports whether the loner of o will report its buffered size in xsyn, and then write on.
func (c *Caps) MayPause(o locker.Object) bool {
	in, ok := o.(*cache.Inode)
	if !ok {
		return false
	}
	rec := in.Caps.Get(in.Loner())
	return rec != nil && rec.Wanted.Has(caps.FileWr) && rec.Pending.Has(caps.FileBuffer) &&
		(rec.Issued.Has(caps.FileWr) || c.buffered[rec] != 0) &&
		c.Sessions.Find(rec.Client).Features&wire.ClientPause != 0
}

func paused(rec *caps.Record) bool {
	return rec != nil && rec.Issued&(caps.FileBuffer|caps.FileWr|caps.FileExcl) == caps.FileBuffer
}

func (c *Caps) noteBuffered(in *cache.Inode, rec *caps.Record, size uint64) {
	if paused(rec) {
		c.buffered[rec] = min(size, in.Rec.Reach)
	} else {
		delete(c.buffered, rec)
	}
}

// ShowBuffered completes the reply to a stat that holds ifile beside a paused writer.
func (c *Caps) ShowBuffered(in *cache.Inode, st *wire.InodeStat) {
	rec := in.Caps.Get(in.Loner())
	if size, reported := c.buffered[rec]; reported && paused(rec) && !probing(in) && !c.Host.Prepared(in) {
		st.Valid, st.BufferedSize = st.Valid|wire.MaskFile, size
	}
}

package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Resume reduces the caps of s to what its next process needs: a pin on each open file, and all caps
// on a file whose changes it has inherited, or on a mapped file that no other client can have changed. It
// calls announce with the files that keep all caps, and then sends the caps.
func (c *Caps) Resume(s *sessions.Session, m *wire.SessionResume, announce func(kept []wire.Ino)) {
	for s.Leases.Len() > 0 {
		c.Leases.Drop(s.Leases.First())
	}
	c.Publication.resume(s, m.Open)
	open, mapped, unflushed := sessions.SetOf(m.Open), sessions.SetOf(m.Mapped), sessions.SetOf(m.Unflushed)
	var kept []wire.Ino
	var pinned []*cache.Inode
	for in, rec := range c.Of(s) {
		alone := rec.Issued.Has(caps.FileBuffer) || rec.Issued.Has(caps.FileCache) && in.Caps.Len() == 1
		writes := in.IsReg() && rec.Issued&(caps.FileWr|caps.FileBuffer|caps.FileExcl) != 0
		needed := mapped[in.Ino()] && alone || unflushed[in.Ino()] && writes
		if needed && c.delayed[holding{s, in.Ino()}] == nil {
			kept = append(kept, in.Ino())
			continue
		}
		c.probeAfterCrash(s, in, rec, m)
		if open[in.Ino()] {
			c.Forget(in, s, rec) // the new cap has another id, and is no loner
			pinned = append(pinned, in)
		} else {
			c.drop(in, s, rec, c.TrimRanges)
		}
	}
	announce(kept)
	for in, rec := range c.Of(s) { // the successor begins with what is issued, and Resend narrows it
		issued := *rec
		issued.Pending = rec.Issued
		c.Send(s, in, &issued, wire.CapGrantOp, rec.Issued)
	}
	for _, in := range pinned {
		rec := c.Ensure(in, s)
		rec.Show(caps.Pin)
		in.NoteCap(rec)
	}
	for in, rec := range c.Of(s) {
		c.resend(s, in, rec)
	}
}

// Shed drops, in jobs, the leases and caps that Resume would drop.
func (c *Caps) Shed(s *sessions.Session, m *wire.SessionResume) {
	needed := sessions.SetOf(slices.Concat(m.Open, m.Mapped, m.Unflushed))
	c.dropLeases(s)
	c.each(s, func(in *cache.Inode, rec *caps.Record) {
		if !needed[in.Ino()] {
			c.probeAfterCrash(s, in, rec, m)
			c.drop(in, s, rec, c.TrimRanges)
		}
	})
}

// probeAfterCrash recovers the size of a file that the last process could write, and names a directory
// whose changes may have died with that process.
func (c *Caps) probeAfterCrash(s *sessions.Session, in *cache.Inode, rec *caps.Record, m *wire.SessionResume) {
	switch {
	case m.Clean:
	case m.DropsChanges && Delegate(in) == rec:
		c.Host.Abandoned(s.Mount(), in)
	case rec.MaxSize != 0 && RangeEnd(in, s) != 0:
		if c.ProbeRange(s, in) && m.DropsChanges { // otherwise the successor reports what it has lost
			c.Host.Abandoned(s.Mount(), in)
		}
	default:
		c.Sizes.probeMapping(s, in, rec)
	}
}

package issuer

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// RefuseFlush evicts the session if m has a flush that has not been applied. No milder answer is safe:
// the next watermark would tell the client that the flush is durable. An evicted client still has its
// data, and either stores it again or reports the loss (K3).
func (c *Caps) RefuseFlush(s *sessions.Session, m *wire.CapUpdate, why string) {
	if m.Dirty == 0 || c.Flushed(s, m) {
		return
	}
	c.Sessions.Evict(s, fmt.Sprintf("the rank refused a flush of inode %v: %s", m.Ino, why))
}

// Flushed reports whether a flush has been applied before (Q-h), and acknowledges it if so.
func (c *Caps) Flushed(s *sessions.Session, m *wire.CapUpdate) bool {
	if _, done := s.Done.Find(m.FlushTid); !done {
		return false
	}
	c.Sessions.NoteUnsafe(s, m.FlushTid, max(c.Log.Durable(), s.SafeAt(m.FlushTid)))
	c.Sessions.SendSafe()
	return true
}

// setsSize reports whether a flush has a size that no truncation has outdated. An older client's count
// stays ahead if a failover has lost its truncation.
func setsSize(in *cache.Inode, m *wire.CapUpdate) bool {
	return m.Set&wire.SetSize != 0 && m.TruncSeq >= in.Rec.TruncSeq && in.IsReg()
}

// misfit says why the size or data of a flush cannot be stored whole, or returns "".
func (c *Caps) misfit(in *cache.Inode, m *wire.CapUpdate) string {
	v, inline := &in.Rec, uint64(len(m.Inline))
	switch {
	case !setsSize(in, m):
		return ""
	case m.Attr.Size > max(v.Size, v.Reach):
		return "its size is beyond all write ranges"
	case inline > 0 && (inline > wire.MaxInlineBytes || inline != max(v.Size, m.Attr.Size) || c.Moving(in)):
		return "its data cannot be stored in the inode"
	}
	return ""
}

// Flush writes attributes back under a forced wrlock (FW). A size from before a truncation is ignored.
func (c *Caps) Flush(s *sessions.Session, in *cache.Inode, m *wire.CapUpdate) {
	if c.Flushed(s, m) {
		return
	}
	if why := c.misfit(in, m); why != "" {
		c.RefuseFlush(s, m, why)
		return
	}
	if l := &in.Lock[cache.LockFile]; c.Engine.Force(l, s.ID()) {
		defer c.Engine.Unforce(l, s.ID())
	}
	v := &in.Rec
	if setsSize(in, m) {
		c.extend(in, m.Attr.Size)
		if len(m.Inline) > 0 {
			c.storeInline(in, m.Inline)
		}
	}
	v.MergeTimes(m)
	if m.Set&wire.SetCtime != 0 {
		v.Ctime = wire.MaxTime(v.Ctime, m.Attr.Ctime)
	}
	v.Sparse = v.Sparse || m.Set&wire.SetSparse != 0
	turns, before := takesTurns(in, m), turnStamp(in)
	if !turns && !crowded(in) && c.Env.State >= clustermap.RankActive { // in client replay, a range may bound a later flush
		PruneRanges(in)
	}
	e := c.Updates.Begin()
	if m.Set&(wire.SetSize|wire.SetMtime|wire.SetCtime) != 0 {
		e.AddEdit(in)
	} else {
		e.AddInode(in)
	}
	pos := c.Sessions.Commit(e, s, m.FlushTid, v.Ino, 0)
	if s.Hurries() {
		c.Log.Defer(pos)
	}
	if turns {
		in.EnsureFile().Appends = cache.AppendRun{Before: before, Last: pos}
	}
	c.Trimmer.Watch(in)
}

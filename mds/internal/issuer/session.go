package issuer

import (
	"iter"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Of yields the caps of s with their inodes. The loop may drop the current one.
func (c *Caps) Of(s *sessions.Session) iter.Seq2[*cache.Inode, *caps.Record] {
	return func(yield func(*cache.Inode, *caps.Record) bool) {
		for rec := s.Caps.First(); rec != nil; {
			next := rec.Next()
			c.Env.Work(1)
			if !yield(c.Cache.Inode(wire.Ino(rec.Ino)), rec) {
				return
			}
			rec = next
		}
	}
}

// each visits the caps of s in a job.
func (c *Caps) each(s *sessions.Session, visit func(*cache.Inode, *caps.Record)) {
	c.Sessions.EachCap(s, func(rec *caps.Record) { visit(c.Cache.Inode(wire.Ino(rec.Ino)), rec) })
}

// dropLeases ends the leases of s in a job.
func (c *Caps) dropLeases(s *sessions.Session) {
	c.Sessions.Queue(s, func(turn env.Turn) bool {
		for s.Leases.Len() > 0 && turn.Next() {
			c.Leases.Drop(s.Leases.First())
		}
		return s.Leases.Len() == 0
	})
}

// SetStale stops or resumes grants to s.
func (c *Caps) SetStale(s *sessions.Session, stale bool) {
	c.each(s, func(in *cache.Inode, rec *caps.Record) {
		rec.Stale = stale
		in.Caps.Note(rec)
		c.Engine.Changed(in)
	})
}

// EndGrants stops grants to a session that is being evicted. Its fence will evaluate the locks.
func (c *Caps) EndGrants(s *sessions.Session) {
	c.each(s, func(in *cache.Inode, rec *caps.Record) {
		rec.Stale = true
		in.Caps.Note(rec)
	})
}

// Silenced ends the leases of a session whose host caches nothing any more, and the waits for its read caps.
func (c *Caps) Silenced(s *sessions.Session) {
	c.Revokes.skipToOverdue(s)
	c.Sessions.Queue(s, func(turn env.Turn) bool {
		done := func() bool { return s.Leases.Len() == 0 || s.MayCache() } // it may return, and get new ones
		for !done() && turn.Next() {
			c.Leases.Drop(s.Leases.First())
		}
		return done()
	})
}

// Resend tells a session that was stale what it still holds.
func (c *Caps) Resend(s *sessions.Session) {
	c.each(s, func(in *cache.Inode, rec *caps.Record) {
		if s.Alive() {
			c.resend(s, in, rec)
		}
	})
}

func (c *Caps) resend(s *sessions.Session, in *cache.Inode, rec *caps.Record) {
	rec.Seq++
	op := wire.CapGrantOp
	if rec.Revoking() {
		op, rec.NarrowAt = wire.CapRevoke, rec.Seq
	}
	c.Send(s, in, rec, op, 0)
	c.Engine.Reissue(in)
}

// seize takes bits back without an answer.
func (c *Caps) seize(s *sessions.Session, rec *caps.Record, bits caps.Bits) {
	rec.Seize(bits)
	c.Regions.returned(rec)
	c.Trace.Seize(s, rec)
}

// Fence takes back sessions.FencedCaps, and recovers the sizes of the files that s was writing.
func (c *Caps) Fence(s *sessions.Session) {
	// Until client replay has ended, a range that looks unused may bound a flush that was lost.
	recovering := c.Env.State < clustermap.RankActive
	c.each(s, func(in *cache.Inode, rec *caps.Record) {
		if in.IsReg() && (rec.MaxSize != 0 || recovering) && RangeEnd(in, s) != 0 {
			c.Sizes.probe(in)
		} else {
			c.Sizes.probeMapping(s, in, rec)
		}
		if Delegate(in) == rec {
			c.Host.Abandoned(s.Mount(), in)
		}
		if rec.Issued&(caps.FileExcl|caps.FileBuffer|caps.FileLazy) != 0 || c.Regions.Held(rec) != nil {
			c.Cover.Abandoned(in, s.Mount())
		}
		c.seize(s, rec, sessions.FencedCaps)
		rec.Wanted = 0
		in.Caps.Note(rec)
		c.Regions.claim(rec, nil)
		if rec.Issued&^caps.Pin == 0 {
			c.drop(in, s, rec, c.TrimRanges)
		} else {
			c.changed(in)
		}
	})
}

// Void ends the caps and leases of a fenced session that caches nothing any more. Deleted files stay
// pinned, since its client may open them again.
func (c *Caps) Void(s *sessions.Session) {
	c.Publication.endLoan(s)
	c.dropLeases(s)
	c.each(s, func(in *cache.Inode, rec *caps.Record) {
		c.seize(s, rec, caps.All&^caps.Pin)
		if in.IsStray() {
			c.changed(in)
		} else {
			c.drop(in, s, rec, c.TrimRanges)
		}
	})
}

// DropAll ends every cap and lease of s without asking.
func (c *Caps) DropAll(s *sessions.Session) {
	c.Publication.endLoan(s)
	c.dropLeases(s)
	c.each(s, func(in *cache.Inode, rec *caps.Record) { c.drop(in, s, rec, c.TrimRanges) })
}

// Reject tells s to give up a cap that this rank does not know.
func (c *Caps) Reject(s *sessions.Session, ino wire.Ino) {
	c.lastID++
	none := c.wireCap(&caps.Record{ID: c.lastID, Seq: 1})
	c.Sessions.Send(s, 0, 0, &wire.CapGrant{Op: wire.CapRevoke, Stat: wire.InodeStat{Ino: ino, Cap: none}})
}

// Redirect tells s that an inode on which it has no cap here belongs to another rank as of pos.
func (c *Caps) Redirect(s *sessions.Session, ino wire.Ino, to wire.Rank, pos journal.Pos) {
	none := c.wireCap(&caps.Record{})
	c.Sessions.Send(s, pos, 0, &wire.CapGrant{Op: wire.CapExport, To: to, Stat: wire.InodeStat{Ino: ino, Cap: none}})
}

// ExportNotices has one message for each client of a subtree, whose next request waits behind it.
type ExportNotices map[*sessions.Session]*wire.CapGrant

// Export drops the caps on an inode that another rank has taken over.
func (c *Caps) Export(in *cache.Inode, notices ExportNotices) {
	for in.Caps.Len() > 0 {
		rec := in.Caps.All()[0]
		s := c.Sessions.Find(rec.Client)
		if m := notices[s]; m != nil {
			m.With = append(m.With, in.Ino())
		} else if s.Alive() {
			last := c.wireCap(&caps.Record{ID: rec.ID, Seq: rec.Seq, Mseq: rec.Mseq})
			notices[s] = &wire.CapGrant{Op: wire.CapExport, Stat: wire.InodeStat{Ino: in.Ino(), Cap: last}}
		}
		c.Forget(in, s, rec)
	}
}

// SendExports sends the notices once the export is durable at pos.
func (c *Caps) SendExports(notices ExportNotices, to wire.Rank, pos journal.Pos) {
	for _, s := range c.Sessions.All() {
		if m := notices[s]; m != nil {
			m.To = to
			c.Sessions.Send(s, pos, 0, m)
		}
	}
}

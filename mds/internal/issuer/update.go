package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// find returns a cached inode and the cap of s on it. Either may be nil.
func (c *Caps) find(s *sessions.Session, ino wire.Ino) (*cache.Inode, *caps.Record) {
	if in := c.Cache.Inode(ino); in != nil {
		return in, in.Caps.Get(s.ID())
	}
	return nil, nil
}

// OnUpdate handles a message that may answer a revoke, change the wanted caps, flush attributes
// and ask for a larger write range, all at once.
func (c *Caps) OnUpdate(s *sessions.Session, m *wire.CapUpdate) {
	s.Done.Acknowledge(m.Oldest)
	c.Trace.Update(s, m)
	if m.Inherited && c.Flushed(s, m) || c.Host.Intercept(s, m) {
		return
	}
	switch in, rec := c.find(s, m.Ino); {
	case in == nil: // the client had released it (Q-g)
		c.RefuseFlush(s, m, "the inode is not cached")
	case rec != nil && rec.Current(m.CapID, m.Mseq):
		if !c.delay(s, in, m) {
			c.update(s, in, rec, m)
		}
	case rec != nil && m.Dirty != 0 && rec.MayFlush(m.Dirty):
		// It names another cap (Q-d), as after a reconnect before the client has the new id. The flush
		// must not be dropped silently, because a later watermark would cover it.
		c.Flush(s, in, m)
	default:
		c.RefuseFlush(s, m, "its cap has ended")
	}
}

// delay holds an update back until the names that it keeps are read. Later updates
// of the inode wait too: if one gave up Fs first, no name would be kept.
func (c *Caps) delay(s *sessions.Session, in *cache.Inode, m *wire.CapUpdate) bool {
	key := holding{s, m.Ino}
	if !in.IsDir() || len(m.Names)+len(c.delayed[key]) == 0 {
		return false
	}
	c.delayed[key] = append(c.delayed[key], m) // first, because loadNames may call back at once
	if len(c.delayed[key]) > 1 || !c.Leases.loadNames(in, m, func() { c.resume(key) }) {
		return true
	}
	delete(c.delayed, key)
	return false
}

func (c *Caps) resume(key holding) {
	list := c.delayed[key]
	delete(c.delayed, key)
	for _, m := range list {
		if key.session.Alive() {
			c.OnUpdate(key.session, m)
		}
	}
}

func (c *Caps) update(s *sessions.Session, in *cache.Inode, rec *caps.Record, m *wire.CapUpdate) {
	before, retained, revoking := rec.Issued, m.Retained|caps.Pin, rec.Revoking()
	if !rec.MayFlush(m.Dirty) { // by the caps before this message (FW)
		c.RefuseFlush(s, m, "its caps are only "+before.String())
	} else if why := c.misfit(in, m); why != "" {
		c.RefuseFlush(s, m, why)
	}
	if s.Ending() {
		return // it keeps its caps until the fence
	}
	if in.IsDir() && (before &^ retained).Has(caps.FileShared) && c.Leases.keepNames(s, in, m) {
		retained |= caps.FileShared
	}
	revokedAt := rec.RevokedAt // the answer clears it
	c.Revokes.answer(rec, m.Seq, retained)
	if revoking && !rec.Revoking() {
		c.Host.Answered(c.Env.Now - revokedAt)
	}
	if rec.Issued&(caps.FileWr|caps.FileBuffer) == 0 {
		rec.MaxSize = 0 // the inode's next entry drops the range
	}
	if m.Dirty != 0 {
		c.Flush(s, in, m)
	} else if before&writeCaps != 0 {
		c.Trimmer.Watch(in)
	}
	c.noteClose(s, in, rec, m)
	c.setWanted(in, rec, m.Wanted&rec.Wanted|c.Host.Permitted(s, in, m.Wanted&^rec.Wanted))
	if KnowsSnapshots(s) {
		rec.Mapped, rec.Stores = m.Mapped, m.Stores
		in.NoteCap(rec)
		if m.Undrained && c.Cover != nil && c.Cover.Freeze != nil {
			c.Cover.Freeze.Undrained(in, s.Mount())
		}
	} else if before.Has(caps.FileWr) {
		SuspectMapping(s, in, rec)
	}
	c.noteBuffered(in, rec, m.BufferedSize)
	c.Regions.claim(rec, m.Claim)
	c.replan(in)
	if m.WantMax > rec.MaxSize && rec.MaxSize != 0 {
		c.growRange(s, in, rec, m.WantMax)
	}
	if rec.Issued != before {
		c.Engine.Changed(in)
	}
	in.DisturbOpensOf(rec.Client)
	if rec.Wanted&^rec.Pending != 0 || in.HasOpens() || rec.Pending&c.Cover.Forbidden(in, rec) != 0 {
		c.Engine.Reissue(in)
	}
}

func (c *Caps) setWanted(in *cache.Inode, rec *caps.Record, wanted caps.Bits) {
	wanted &= Issuable(in)
	if wanted&^rec.Pending != 0 {
		in.Caps.Ask(rec.Client)
	}
	if wanted != rec.Wanted {
		rec.Wanted = wanted
		in.NoteCap(rec)
		c.changed(in)
	}
}

// OnRelease drops caps under which nothing is dirty.
func (c *Caps) OnRelease(s *sessions.Session, m *wire.CapRelease) {
	n := min(len(m.Caps), env.TurnWork)
	c.Env.Work(n)
	for _, x := range m.Caps[:n] {
		c.release(s, x)
	}
	// Mounts of 0.2.0 release all their caps in one message. A release that is handled after a later
	// request is like one that has crossed its reply.
	if rest := slices.Clone(m.Caps[n:]); len(rest) > 0 {
		c.Sessions.Queue(s, env.Each(rest, func(x wire.ReleasedCap) {
			if s.Alive() {
				c.release(s, x)
			}
		}, nil))
	}
}

func (c *Caps) release(s *sessions.Session, x wire.ReleasedCap) {
	switch in, rec := c.find(s, x.Ino); {
	case rec == nil || !rec.Current(x.CapID, x.Mseq): // Q-d
	case rec.Releasable(x.IssueSeq):
		s.Released++
		c.Trace.Add(x.Ino, s, trace.Event{Kind: "release"})
		c.drop(in, s, rec, c.Trimmer.add)
	case rec.Revoking() && x.IssueSeq >= rec.NarrowAt && x.IssueSeq < rec.Seq:
		// The release crossed a reply, from which the client takes the cap again (Q-f). It will
		// send no other answer to the revoke that it had seen.
		c.OnUpdate(s, &wire.CapUpdate{Ino: x.Ino, CapID: rec.ID, Mseq: rec.Mseq, Seq: x.IssueSeq, Wanted: rec.Wanted})
	}
}

// drop ends a cap. If it was the last or had a range, trim gets to remove the file's ranges.
func (c *Caps) drop(in *cache.Inode, s *sessions.Session, rec *caps.Record, trim func(*cache.Inode)) {
	c.Forget(in, s, rec)
	c.changed(in)
	if in.Caps.Len() > 0 {
		// After a failover the range would pass for that of a writer that has died.
		if crowded(in) {
			c.Trimmer.Watch(in)
		} else if RangeEnd(in, s) != 0 && !in.IsStray() && in.Primary() != nil && c.Log.Writable() && c.Subtrees.FrozenBy(in) == nil {
			trim(in)
		}
		return
	}
	if in.IsStray() {
		c.Host.Released(in)
	} else if in.Primary() != nil && c.Log.Writable() {
		trim(in)
	}
	c.Cache.Touch(in)
}

// Forget removes a cap without evaluating the locks, as for an inode that leaves the cache.
func (c *Caps) Forget(in *cache.Inode, s *sessions.Session, rec *caps.Record) {
	c.Trace.Add(in.Ino(), s, trace.Event{Kind: "drop"})
	delete(c.Revokes.blocked, rec)
	s.Caps.Remove(rec)
	c.Cache.RemoveCap(in, rec.Client)
	delete(c.buffered, rec)
	c.Regions.forget(in, rec)
	in.DisturbOpensOf(rec.Client) // they may have died with the session
	c.wakeOpens(in)
}

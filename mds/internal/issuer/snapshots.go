package issuer

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// KnowsSnapshots reports whether a client keeps snapshots when it writes, and can read clones.
func KnowsSnapshots(s *sessions.Session) bool { return s.Features&wire.ClientSnapshots != 0 }

// SuspectMapping notes that an older client, which does not report its mappings, may have one.
func SuspectMapping(s *sessions.Session, in *cache.Inode, rec *caps.Record) {
	if !KnowsSnapshots(s) && in.IsReg() {
		rec.Mapped = true
		in.NoteCap(rec)
	}
}

// Barred reports whether a client's writes to in, or to new files in it, would damage a snapshot.
func (c *Caps) Barred(s *sessions.Session, in *cache.Inode) bool {
	return s != nil && !KnowsSnapshots(s) && c.Cover.Keep(in) != nil
}

// barredWriter is such a client that waits for Fw. Only an eviction ends its wait.
type barredWriter struct {
	session *sessions.Session
	ino     wire.Ino
}

// barredCaps returns what such a client may not gain. If it has Fw, no cut has included the file.
func (c *Caps) barredCaps(in *cache.Inode, rec *caps.Record) caps.Bits {
	if c.Cover == nil || c.Cover.Table.Empty() || rec.Issued&writeCaps != 0 || !in.IsDir() && rec.Wanted&writeCaps == 0 {
		return 0
	}
	s := c.Sessions.Get(rec.Client)
	if !c.Barred(s, in) || c.Subtrees.FrozenBy(in) != nil {
		return 0
	}
	if in.IsReg() && s.State() == sessions.Open && !slices.ContainsFunc(c.barred, func(w barredWriter) bool { return w.session == s }) {
		c.barred = append(c.barred, barredWriter{s, in.Ino()})
		c.Env.TickBy(&c.timer, c.Env.Now)
	}
	return writeCaps
}

func (c *Caps) evictBarred() {
	list := c.barred
	c.barred = nil
	for _, w := range list {
		if w.session.Alive() {
			c.Sessions.Evict(w.session, fmt.Sprintf("it needs version 0.3.0 to write to inode %v, which has snapshots", w.ino))
		}
	}
}

// keepFor returns the Keep of a message with the cap rec.
func (c *Caps) keepFor(in *cache.Inode, rec *caps.Record) *wire.Keep {
	if rec.Pending&caps.AnyWrite == 0 && (!rec.Revoking() || !in.IsReg()) {
		return nil
	}
	keep := c.Cover.Keep(in)
	rec.Keep = uint32(keep.Newest())
	return keep
}

// ShowsEmbedded is Embedded as clients see it. It keeps them from removing the root of a snapshot
// asynchronously, which the rank could not refuse.
func (c *Caps) ShowsEmbedded(in *cache.Inode) bool { return c.Embedded(in) && !c.Cover.IsRoot(in) }

// Announce sends the attributes of in to all clients that have a cap.
func (c *Caps) Announce(in *cache.Inode) {
	c.Env.Work(in.Caps.Len())
	for _, rec := range in.Caps.All() {
		if s := c.Sessions.Get(rec.Client); s.Alive() && rec.Issued != 0 {
			rec.Seq++
			c.Send(s, in, rec, wire.CapTrunc, 0)
		}
	}
}

// Interrupt revokes the caps by which a client changes in. It gets them again if it wants them.
func (c *Caps) Interrupt(in *cache.Inode, rec *caps.Record) {
	c.tell(c.Sessions.Find(rec.Client), in, rec, rec.Pending&^(writeCaps|caps.FileLazy))
}

// showLayout hides that of a clone from an older client, which then refuses its I/O. It hides a guessed
// one from all clients.
func showLayout(s *sessions.Session, v *record.Inode, st *wire.InodeStat) {
	if v.Guessed() {
		return
	}
	if st.Origins = v.Snapshots().Origins; len(st.Origins) == 0 {
		st.Origins = nil
		if v.Moved().WasClone && KnowsSnapshots(s) {
			// A client keeps the origins that it has cached until it gets others. This one provides nothing.
			st.Origins = []wire.Origin{{Ino: v.Ino}}
		}
	} else if !KnowsSnapshots(s) {
		return
	}
	st.SetFileLayout(v.Layout())
}

package issuer

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Ensure returns the cap of s on in, which it creates if needed.
func (c *Caps) Ensure(in *cache.Inode, s *sessions.Session) *caps.Record {
	rec := in.Caps.Get(s.ID())
	if rec == nil {
		rec = c.Add(in, s)
		c.Engine.Changed(in)
	}
	return rec
}

// Add gives s, which has none, an empty cap on in. It does not evaluate the locks.
func (c *Caps) Add(in *cache.Inode, s *sessions.Session) *caps.Record {
	c.lastID++
	rec := &caps.Record{Client: s.ID(), Ino: uint64(in.Ino()), ID: c.lastID, Stale: s.State() == sessions.Stale}
	c.Cache.AddCap(in, rec)
	s.Caps.Add(rec)
	return rec
}

// Assume records caps that the client uses already. Unlike a grant, that also holds for a stale session.
func Assume(rec *caps.Record, held caps.Bits) {
	rec.Pending |= held | caps.Pin
	rec.Issued |= held | caps.Pin
	rec.Show(0)
}

// want adds to the wanted caps and lets the locks move at once, so that the reply can carry what a
// grant would bring a moment later.
func (c *Caps) want(in *cache.Inode, rec *caps.Record, wanted caps.Bits) {
	c.setWanted(in, rec, rec.Wanted|wanted)
	if rec.Wanted&^c.allowed(in, rec) != 0 && !c.Updates.Busy() {
		c.replying = rec
		c.Engine.Settle()
		c.replying = nil
	}
}

// issue returns the cap for a reply and the bits that it gains. extra is offered without being wanted.
func (c *Caps) issue(in *cache.Inode, s *sessions.Session, wanted, extra caps.Bits) (*wire.Cap, caps.Bits) {
	if !s.Alive() {
		return nil, 0
	}
	rec := c.Ensure(in, s)
	if wanted != 0 {
		c.want(in, rec, wanted)
	}
	if in.Published && s.Borrows { // or this cap would replace a larger one
		extra |= lentCaps(in)
	}
	gain := (c.desired(in, rec) | extra) & c.allowed(in, rec) &^ rec.Pending &^ c.withheld(in, rec)
	if gain.Has(caps.FileWr) && !c.ensureRange(s, in, rec) {
		gain &^= rangeCaps
	}
	if rec.Revoking() || rec.Stale || in.Frozen {
		gain = 0
	}
	before := rec.Issued
	rec.Show(gain)
	c.Regions.granted(rec, before)
	c.Trace.Reply(s, rec)
	in.NoteCap(rec)
	c.served(in, rec)
	return c.shownCap(in, rec), gain
}

func (c *Caps) shownCap(in *cache.Inode, rec *caps.Record) *wire.Cap {
	shown := c.wireCap(rec)
	shown.Inline, shown.Keep = in.Rec.Inline() != nil, c.keepFor(in, rec)
	return shown
}

func (c *Caps) wireCap(rec *caps.Record) *wire.Cap {
	return &wire.Cap{ID: rec.ID, Seq: rec.Seq, Mseq: rec.Mseq, Pending: rec.Pending, MaxSize: rec.MaxSize,
		Barrier: c.Store.Barrier(), Region: c.Regions.Held(rec)}
}

// groups lists the groups of attributes, with the caps that let a client trust each.
var groups = [...]struct {
	mask  wire.AttrMask
	trust caps.Bits
}{
	{wire.MaskAuth, caps.AuthShared | caps.AuthExcl},
	{wire.MaskLink, caps.LinkShared | caps.LinkExcl},
	{wire.MaskXattr, caps.XattrShared | caps.XattrExcl},
	{wire.MaskFile, caps.FileShared | caps.FileExcl},
}

// trusted returns the attributes that a client may cache under b.
func trusted(b caps.Bits) (m wire.AttrMask) {
	for i := range groups {
		if b&groups[i].trust != 0 {
			m |= groups[i].mask
		}
	}
	return m
}

// Unwritten returns the attributes that no client may have changed locally.
func Unwritten(in *cache.Inode) wire.AttrMask {
	issued, _ := in.Caps.Bounds()
	m := wire.MaskAll &^ trusted(issued&Issuable(in)&^caps.AllShared)
	if issued&(caps.FileWr|caps.FileBuffer) != 0 || probing(in) {
		m &^= wire.MaskFile
	}
	return m
}

// Current returns the attributes that neither a client nor another rank may have changed.
func (c *Caps) Current(in *cache.Inode) wire.AttrMask {
	if c.Host.Prepared(in) || in.IsDir() && !c.FragStats.Exact(in) {
		return Unwritten(in) &^ (wire.MaskLink | wire.MaskFile)
	}
	return Unwritten(in)
}

// StampFor returns the stamp of a message that shows the given attributes to s, or to anyone
// if s is nil.
func StampFor(in *cache.Inode, s *sessions.Session, mask wire.AttrMask) journal.Pos {
	if in.IsDir() && mask&(wire.MaskFile|wire.MaskLink) != 0 {
		return max(in.Stamp.For(s.ID()), in.ContentsStamp.For(s.ID()))
	}
	return in.Stamp.For(s.ID())
}

// Stat shows in to s in a reply: its cap, the attributes of mask, those that come with new caps, and
// those that cost no wait. It returns the stamp of all that.
func (c *Caps) Stat(in *cache.Inode, s *sessions.Session, mask wire.AttrMask, wanted caps.Bits) (*wire.InodeStat, journal.Pos) {
	return c.stat(in, s, mask, wanted, caps.AllShared)
}

// StatFor is Stat for the reply to m, which may ask for the caps of an open ahead of it.
func (c *Caps) StatFor(m *wire.Request, in *cache.Inode, s *sessions.Session) (*wire.InodeStat, journal.Pos) {
	extra := caps.AllShared
	if m.Flags&wire.ReqReadAhead != 0 && in.IsReg() && locker.Allowed(in, s.ID()).Has(readCaps) {
		extra |= c.Host.Permitted(s, in, readCaps)
	}
	if m.Op == wire.OpGetattr && m.Want == caps.FileCache && in.IsDir() {
		defer c.ReadDelegations.add(in)
		return c.stat(in, s, wire.MaskAll, 0, extra|c.ReadDelegations.offer(in))
	}
	return c.stat(in, s, wire.MaskAll, m.Want, extra)
}

func (c *Caps) stat(in *cache.Inode, s *sessions.Session, mask wire.AttrMask, wanted, extra caps.Bits) (*wire.InodeStat, journal.Pos) {
	switch { // only a client that asks for a directory's contents waits for another's update of them
	case !in.IsDir():
	case StampFor(in, s, wire.MaskFile) <= c.Log.Durable():
		mask |= wire.MaskFile
	case mask == wire.MaskAll:
		mask &^= wire.MaskFile
	case mask&wire.MaskFile == 0:
		extra &^= caps.FileShared
	}
	issued, gain := c.issue(in, s, wanted, extra)
	st := &wire.InodeStat{Cap: issued, Valid: mask&c.Current(in) | trusted(gain)}
	if (gain|wanted)&readCaps != 0 {
		showInline(in, st)
	}
	return st, max(c.fillStat(in, s, st, gain.Has(caps.XattrShared)), rangeStamp(in, issued))
}

// RootStat is what a new session learns of the root, which only rank 0 has.
func (c *Caps) RootStat(s *sessions.Session) (*wire.InodeStat, journal.Pos) {
	if c.Env.Rank != 0 {
		return &wire.InodeStat{}, 0
	}
	if s.Policy.HasPath() {
		return confine.AncestorStat(wire.RootIno, record.ModeDir), 0
	}
	return c.Stat(c.Cache.Inode(wire.RootIno), s, wire.MaskAll, 0)
}

// fillStat fills in all of st but its cap, and returns the stamp of the attributes in st.Valid.
func (c *Caps) fillStat(in *cache.Inode, s *sessions.Session, st *wire.InodeStat, xattrs bool) journal.Pos {
	v := &in.Rec
	st.Ino, st.Attr, st.Target, st.Flags = v.Ino, in.Attr(), v.Target, v.Flags()
	st.Realm, st.Embedded = c.Subtrees.Realm(in), c.ShowsEmbedded(in)
	st.Watched = c.Watched(in)
	st.TruncSeq, st.TimeSeq = v.TruncSeq, v.TimeSeq
	if in.IsReg() {
		showLayout(s, v, st)
		st.ContentVersion = c.contentVersion(in, s, st.Cap)
		st.WrittenElsewhere = c.writtenElsewhere(in, s)
		st.HeldElsewhere = v.Nlink == 0 && in.Caps.Len() > 1 // one is that of s
	}
	st.HasACL = v.HasACL()
	if xattrs {
		st.HasXattrs, st.Xattrs = true, v.VisibleXattrs()
	}
	if in.IsDir() {
		holder := Delegate(in)
		if in.Dir() == nil || !in.Dir().HasHeader() || !c.FragStats.Exact(in) || holder != nil && holder.Client != s.ID() {
			st.Valid &^= wire.MaskFile | wire.MaskLink
		} else if st.Valid&wire.MaskFile != 0 {
			st.Valid |= wire.MaskLink // a directory's link count follows from its entries
		}
		c.FragStats.AddTo(in, &st.Attr)
	}
	return StampFor(in, s, st.Valid)
}

// Send sends a cap message, with the attributes that the gained caps cover.
func (c *Caps) Send(s *sessions.Session, in *cache.Inode, rec *caps.Record, op wire.CapOp, gain caps.Bits) {
	m := c.message(s, in, rec, op, false)
	switch op {
	case wire.CapRevoke: // shows nothing, so it waits for nothing (ES3)
		c.stats.Revokes++
		c.Sessions.Send(s, 0, 0, m)
		return
	case wire.CapGrantOp:
		c.stats.Grants++
	}
	m.Stat.Valid = c.Current(in)
	if in.IsDir() {
		m.Stat.Valid &^= wire.MaskFile
	}
	m.Stat.Valid |= trusted(gain)
	if gain&readCaps != 0 {
		showInline(in, &m.Stat)
	}
	stamp := c.fillStat(in, s, &m.Stat, gain.Has(caps.XattrShared))
	if in.IsReg() && gain.Has(caps.FileExcl) {
		stamp = min(stamp, turnStamp(in))
	}
	c.Sessions.Send(s, max(stamp, rangeStamp(in, m.Stat.Cap)), 0, m)
}

func (c *Caps) message(s *sessions.Session, in *cache.Inode, rec *caps.Record, op wire.CapOp, again bool) *wire.CapGrant {
	c.Trace.Cap(s, rec, op, again)
	return &wire.CapGrant{Op: op, Again: again, Shared: c.FragStats.Distributed(in),
		Stat: wire.InodeStat{Ino: in.Ino(), Cap: c.shownCap(in, rec)}}
}

// Truncated tells the clients that may have clean pages of a truncation (4.3). Nobody holds Fr or Fw,
// and their next holder learns of it from the grant.
func (c *Caps) Truncated(in *cache.Inode) {
	for _, rec := range in.Caps.All() {
		if s := c.Sessions.Get(rec.Client); s.Alive() && rec.Issued.Has(caps.FileCache) {
			rec.Seq++
			c.Send(s, in, rec, wire.CapTrunc, 0)
		}
	}
}

// MayOpen records what an open wants, and reports whether a reply can carry what it needs.
func (c *Caps) MayOpen(in *cache.Inode, s *sessions.Session, wanted, need caps.Bits) bool {
	if need &= Issuable(in); need == 0 {
		return true
	}
	rec := c.Ensure(in, s)
	c.want(in, rec, wanted)
	return rec.Pending.Has(need) || !rec.Revoking() && !rec.Stale && c.allowed(in, rec).Has(need)
}

// AwaitOpen calls wake when the result of MayOpen for these caps may have changed. Without any caps, each
// Reissue does so.
func (c *Caps) AwaitOpen(in *cache.Inode, s *sessions.Session, need caps.Bits, wake func()) {
	in.AwaitOpen(cache.WaitingOpen{Client: s.ID(), Need: need & Issuable(in), Wake: wake})
}

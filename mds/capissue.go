package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// What a client may hold is what the rows of the inode's locks allow it; what it gets of
// that is what it wants, and in replies the shared bits besides.

// issuable are the bits this rank gives out. The others would only make it faster: Ax, Lx and
// Xx are not missed by a client that goes to the rank instead.
const issuable = caps.Pin | caps.AuthShared | caps.LinkShared | caps.XattrShared |
	caps.FileShared | caps.FileExcl | caps.FileCache | caps.FileRd | caps.FileWr | caps.FileAppend | caps.FileBuffer

const issuableDir = caps.Pin | caps.AuthShared | caps.LinkShared | caps.XattrShared | caps.FileShared

func issuableOn(in *cache.Inode) caps.Bits {
	if in.IsReg() {
		return issuable
	}
	return issuableDir
}

// allowed is what client c may hold of in, by the present rows.
func (r *Rank) allowed(in *cache.Inode, c uint64) caps.Bits {
	if r.subtrees.FrozenBy(in) != nil {
		return caps.Pin // on its way to another rank, it and all above it
	}
	b := locker.Allowed(in, c)
	if b.Has(caps.FileWr) {
		b |= caps.FileAppend // a travels with w
	}
	if r.env.Now < r.silentUntil {
		// Silent sessions of before may cache what would change. Who had w all along keeps it:
		// beside it nobody cached anything (C2).
		var had caps.Bits
		if rec := in.Caps.Get(c); rec != nil {
			had = rec.Issued
		}
		b &^= (caps.AnyWrite | caps.FileAppend) &^ had
	}
	if in.IsDir() && r.subtrees.Freezing(in) {
		// A kernel forgets a name only when no change of its own mount waits in the directory, and in the freeze they all wait.
		b &^= caps.FileShared
	}
	if r.scattered(in) {
		b &^= wholeBits &^ r.trustedWhole(in, c)
	}
	return b&issuableOn(in) | caps.Pin
}

// likes is what a record is to have of what is allowed: what the client wants, and for the
// loner that writes everything there is, since nobody else can use it meanwhile.
func (r *Rank) likes(in *cache.Inode, rec *caps.Record) caps.Bits {
	b := rec.Pending | rec.Wanted
	if rec.Issued&^idle == 0 && r.subtrees.Freezing(in) {
		b = rec.Wanted
	}
	if in.Caps.LonerOf() == rec.Client && rec.Wanted&(caps.FileWr|caps.FileExcl|caps.FileBuffer) != 0 {
		b |= caps.FileMask
	}
	return b
}

// settleFor adds to what a client wants of in and lets the locks move at once, as far as
// they can without an answer from anybody: a reply should carry what a GRANT would bring a
// moment later.
func (r *Rank) settleFor(in *cache.Inode, rec *caps.Record, wanted caps.Bits) {
	r.wanted(in, rec, rec.Wanted|wanted)
	if rec.Wanted&^r.allowed(in, rec.Client) == 0 || r.updates.Busy() {
		return
	}
	r.showing = rec
	r.engine.Settle()
	r.showing = nil
}

// capFor is the record of s on in, made when missing.
func (r *Rank) capFor(in *cache.Inode, s *sessions.Session) *caps.Record {
	rec := in.Caps.Get(s.ID())
	if rec == nil {
		r.capID++
		rec = &caps.Record{Client: s.ID(), Ino: uint64(in.Rec.Ino), ID: r.capID, Stale: s.State() == sessions.Stale}
		r.cache.AddCap(in, rec)
		s.Caps.Add(rec)
		r.engine.Changed(in)
	}
	return rec
}

// issue returns the cap and the bits that this reply adds to it.
func (r *Rank) issue(in *cache.Inode, s *sessions.Session, wanted, like caps.Bits) (*wire.Cap, caps.Bits) {
	if s == nil || !s.Alive() {
		return nil, 0
	}
	rec := r.capFor(in, s)
	if wanted != 0 {
		r.settleFor(in, rec, wanted)
	}
	may := (r.likes(in, rec) | like) & r.allowed(in, rec.Client)
	gain := may &^ rec.Pending
	if gain.Has(caps.FileWr) && !r.rangeOf(in, s, rec) {
		gain &^= caps.FileWr | caps.FileAppend
	}
	if rec.Revoking() || rec.Stale || in.Frozen {
		gain = 0
	}
	gain &^= r.unheard(in)
	rec.Show(gain)
	r.served(in, rec)
	return r.capOf(rec), gain
}

func (r *Rank) capOf(rec *caps.Record) *wire.Cap {
	return &wire.Cap{ID: rec.ID, Seq: rec.Seq, Mseq: rec.Mseq, Pending: rec.Pending, MaxSize: rec.MaxSize, Barrier: r.store.Barrier()}
}

// groups of attributes, with the lock and the shared bit of each.
var groups = [...]struct {
	mask   wire.AttrMask
	lock   locker.Type
	shared caps.Bits
	excl   caps.Bits
}{
	{wire.MaskAuth, locker.IAuth, caps.AuthShared, caps.AuthExcl},
	{wire.MaskLink, locker.ILink, caps.LinkShared, caps.LinkExcl},
	{wire.MaskXattr, locker.IXattr, caps.XattrShared, caps.XattrExcl},
	{wire.MaskFile, locker.IFile, caps.FileShared, caps.FileExcl},
}

// groupsOf are the groups whose trust comes with bits.
func groupsOf(b caps.Bits) (m wire.AttrMask) {
	for i := range groups {
		if b&(groups[i].shared|groups[i].excl) != 0 {
			m |= groups[i].mask
		}
	}
	return m
}

// newest are the groups whose newest value this rank has, toward client c: nobody may have
// changed it locally. What c itself may change it knows better than we.
func (r *Rank) newest(in *cache.Inode, c uint64) wire.AttrMask {
	if r.promised[in] > 0 || !r.summed(in) {
		return newestBut(in, c) &^ (wire.MaskLink | wire.MaskFile)
	}
	return newestBut(in, c)
}

// unheard are the bits that nobody gets now: they come with what we have promised to change, and who asked for that, whom the lock
// allows them, may have been answered before we hear that it is decided.
func (r *Rank) unheard(in *cache.Inode) caps.Bits {
	if r.promised[in] == 0 {
		return 0
	}
	return caps.FileShared | caps.FileExcl | caps.LinkShared | caps.LinkExcl
}

// newestBut is newest but for what we have promised to another rank.
func newestBut(in *cache.Inode, c uint64) wire.AttrMask {
	var out caps.Bits
	for _, rec := range in.Caps.All() {
		out |= rec.Issued
	}
	m := wire.MaskAll
	if out&caps.AnyWrite == 0 && (in.File() == nil || !in.File().Probing) {
		return m
	}
	if out&caps.AuthExcl != 0 {
		m &^= wire.MaskAuth
	}
	if out&caps.LinkExcl != 0 {
		m &^= wire.MaskLink
	}
	if out&caps.XattrExcl != 0 {
		m &^= wire.MaskXattr
	}
	if out&(caps.FileExcl|caps.FileWr|caps.FileBuffer) != 0 || in.File() != nil && in.File().Probing {
		m &^= wire.MaskFile
	}
	return m
}

// statFor shows in to s in a reply, with its cap: the groups of mask, those that come with
// new bits, and whatever may be read at no cost. The stamp covers all that it shows.
func (r *Rank) statFor(in *cache.Inode, s *sessions.Session, mask wire.AttrMask, wanted caps.Bits) (*wire.InodeStat, journal.Pos) {
	like := caps.AllShared
	if in.IsDir() && mask&wire.MaskFile == 0 && r.stampFor(in, s, wire.MaskFile) > r.log.Durable() {
		// The contents rest on somebody else's entry that is still on its way. Nobody asked
		// for them, so nobody shall wait for it.
		like &^= caps.FileShared
	}
	st := &wire.InodeStat{}
	var gain caps.Bits
	st.Cap, gain = r.issue(in, s, wanted, like)
	show := mask
	if in.IsDir() && mask == wire.MaskAll {
		show &^= wire.MaskFile // only when it is asked for, or comes with a bit: it rests on more
	}
	show |= groupsOf(gain)
	if s != nil && in.IsDir() && r.stampFor(in, s, wire.MaskFile) <= r.log.Durable() {
		show |= wire.MaskFile
	}
	st.Valid = show & (r.newestFor(in, s) | groupsOf(gain))
	stamp := r.showStat(in, s, st, gain.Has(caps.XattrShared))
	if st.Cap != nil && st.Cap.Pending&caps.FileWr != 0 {
		stamp = max(stamp, rangeStamp(in))
	}
	return st, stamp
}

func (r *Rank) newestFor(in *cache.Inode, s *sessions.Session) wire.AttrMask {
	if s == nil {
		return r.newest(in, 0)
	}
	return r.newest(in, s.ID())
}

// showStat fills the facts and the attributes of st.Valid; the stamp is what they rest on.
func (r *Rank) showStat(in *cache.Inode, s *sessions.Session, st *wire.InodeStat, xattrs bool) journal.Pos {
	st.Ino = in.Rec.Ino
	st.Attr = in.Attr()
	switch {
	case !in.IsDir():
	case in.Dir() == nil || !in.Dir().HasHeader() || !r.summed(in): // after a takeover: its entries are not counted yet
		st.Valid &^= wire.MaskFile | wire.MaskLink
	case st.Valid&wire.MaskFile != 0:
		st.Valid |= wire.MaskLink // the link count of a directory is a count of its entries: Fs covers it
	}
	r.addParts(in, &st.Attr)
	st.Target = in.Rec.Target
	st.Pool, st.ObjectSize, st.TruncSeq, st.TimeSeq = in.Rec.Pool, in.Rec.ObjectSize, in.Rec.TruncSeq, in.Rec.TimeSeq
	_, access := in.Rec.Xattr(xattrACLAccess)
	_, def := in.Rec.Xattr(xattrACLDefault)
	st.HasACL, st.Flags = access || def, in.Rec.Flags()
	if xattrs {
		st.HasXattrs, st.Xattrs = true, shownXattrs(in.Rec.Xattrs)
	}
	return r.stampFor(in, s, st.Valid)
}

// sendCap sends a cap message. gain are the bits it adds: attributes come with them.
func (r *Rank) sendCap(s *sessions.Session, in *cache.Inode, rec *caps.Record, op wire.CapOp, gain caps.Bits, again bool) {
	r.trace.Cap(s, rec, op, again)
	switch {
	case again:
		r.counts.AskedAgain++
	case op == wire.CapRevoke:
		r.counts.Revokes++
	case op == wire.CapGrantOp:
		r.counts.Grants++
	}
	m := &wire.CapGrant{Op: op, Again: again, Shared: r.scattered(in) && !r.fault(FaultCopyUntold)}
	m.Stat.Ino = in.Rec.Ino
	m.Stat.Cap = r.capOf(rec)
	var stamp journal.Pos
	if op != wire.CapRevoke { // a REVOKE shows nothing and waits for nothing (ES3)
		m.Stat.Valid = r.newest(in, rec.Client) | groupsOf(gain)
		if in.IsDir() {
			m.Stat.Valid &^= wire.MaskFile &^ groupsOf(gain)
		}
		stamp = r.showStat(in, s, &m.Stat, gain.Has(caps.XattrShared))
		if rec.Pending.Has(caps.FileWr) {
			stamp = max(stamp, rangeStamp(in))
		}
	}
	r.sessions.Send(s, stamp, 0, m)
}

// reissue brings what the clients of in are told in line with the rows: REVOKE what is not
// allowed any more, GRANT what they want and may have now.
func (r *Rank) reissue(in *cache.Inode) {
	for _, rec := range in.Caps.All() {
		s := r.sessions.Get(rec.Client)
		r.reissueOne(in, s, rec)
	}
	r.wakeOpens(in)
}

func (r *Rank) reissueOne(in *cache.Inode, s *sessions.Session, rec *caps.Record) {
	if rec.IssueSeq == 0 {
		return // a reply will be the first that the client hears of this cap
	}
	if s != nil && s.State() == sessions.Reconnecting {
		return // others still say what they hold: the rows are chosen when all have spoken
	}
	allowed := r.allowed(in, rec.Client)
	may := r.likes(in, rec) & allowed
	if s == nil || !s.Alive() || r.env.State < stateActive { // before: what it would show may be older than a flush to come
		may &= rec.Pending
	}
	if (may &^ rec.Pending).Has(caps.FileWr) && (s == nil || rec.Revoking() || rec.Pending&^allowed != 0 || !r.rangeOf(in, s, rec)) {
		may &^= caps.FileWr | caps.FileAppend
	}
	if rec == r.showing || in.Frozen || opensBy(in, rec.Client) {
		may &= rec.Pending // a reply carries the rest in a moment
	}
	may &^= r.unheard(in) &^ rec.Pending
	before := rec.Pending
	open := rec.Revoking()
	switch rec.Tell(may|caps.Pin, r.env.Now) {
	case caps.Grant:
		r.sendCap(s, in, rec, wire.CapGrantOp, rec.Pending&^before, false)
		r.served(in, rec)
	case caps.Revoke:
		a, since := ask{rec: rec}, rec.RevokedAt
		if s == nil || !s.Alive() {
			r.revokes.Add(sessions.Overdue, a, since)
			return
		}
		if s.State() == sessions.Stale && r.env.Now >= s.LastRenew+r.sessions.Times.Silence() && !open {
			// Silent for long: what silence takes back is taken at the next tick.
			r.revokes.Add(sessions.Overdue, a, since)
			r.nextSession = r.env.Now + 1
		}
		r.sendCap(s, in, rec, wire.CapRevoke, 0, false)
		if r.fault(FaultRevokeIdle) {
			rec.Answer(rec.Seq, rec.Pending)
			r.engine.Changed(in)
		}
		if !open {
			r.revokes.Add(sessions.Sent, a, since)
		}
	}
}

// served: rec was told what it has. If that ends the loner's wait, its quantum begins.
func (r *Rank) served(in *cache.Inode, rec *caps.Record) {
	if rec.Client == in.Caps.LonerOf() && in.IsReg() && in.Caps.Served(r.env.Now) {
		r.engine.Changed(in)
	}
}

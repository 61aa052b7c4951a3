package client

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/wire"
)

// Inode is one file, directory or other thing as this client knows it. All fields are
// guarded by Client.mu.
type Inode struct {
	c   *Client
	ino wire.Ino
	at  *session // with the rank that owns it, as far as is known

	attr   wire.Attr
	fresh  wire.AttrMask // groups that are current while the bit behind them is issued
	ever   wire.AttrMask // groups that were ever known
	target string        // symlink
	layout wire.Layout
	tseq   uint32 // truncations seen
	// timeSeq rises whenever mtime or atime are set, here or elsewhere: times under a higher one are newer, whoever says so and whenever.
	timeSeq uint32
	xattrs  []wire.KV
	hasACL  bool
	flags   wire.InodeFlags
	quota   inodeQuota

	embedded   bool // a delegation of its directory covers it
	unanswered int  // asynchronous requests that change it, and that the rank has yet to run

	parent wire.Ino // how it was reached last: a hint for a new rank
	name   string

	nlookup   uint64   // references of the kernel
	known     bool     // the kernel has named it in a request: an invalidation will find it
	attrUntil int64    // the kernel may trust attributes until then
	shownBy   *Inode   // the kernel first heard of it in a listing of this directory, with timeouts
	pages     bool     // the kernel may have pages
	paged     uint64   // counts what may have given it some
	oldPages  bool     // … which may be older than what is true now
	refs      int      // ours: open files, calls on their way
	lru       *lruList // the list it is in: Client.idle, Client.byKernel, or none
	lruNext   *Inode
	lruPrev   *Inode

	changed  event // caps, in-flight counts, flushing
	cap      capRec
	opens    opens
	unlinked bool // perhaps, by others: the kernel is asked to forget it when nobody uses it any more
	nrd      int  // reads under Fr in flight
	nwr      int  // writes under Fw in flight
	append   bool
	parked   int // WRITEs waiting for bits not issued; they may own folios

	turns        turns
	footprint    *footprint // while it writes beside other hosts
	bufferedSize uint64     // with a paused writer's buffer; 0: there is none

	ownChanges int // our setattr and xattr requests at the rank

	parkedRd int // reads that wait for Fr
	cutting  int // our own SETATTR(size) is at the rank

	truncating bool // see sendTruncate

	jobAt time.Time // when the revoke that is worked off came

	redo           int     // changes of ours that the next rank has yet to make again
	born           *kept   // the request that made it, until it is durable
	buf            *buffer // written, and not in the store; nil: nothing
	lastRd, lastWr int64
	late           wire.Time // pages were stored without Fw then: mtime is still to be told
	lateSeq        uint32    // … when the last of these times was set that was known of
	dirty          bool
	dirtySet       wire.SetMask
	dirtyAt        int64
	homeless       bool // what is dirty has no cap behind it: a rank would refuse the flush
	ahead          bool // the store may have data beyond the size that the rank was told
	heldElsewhere  bool // it is deleted, but another host may still open it
	flushing       int
	resent         bool   // … to a new incarnation of the rank, some of them
	unplaced       bool   // … of which it is not known yet that it has the file
	lostGen        uint64 // session generation that lost locks of it: files opened before fail
	errSeq         uint64 // counts losses of what was not durable: each open file says so once
	errWhat        error  // the last one
	errTold        bool   // one of them did

	blocks blockCache // of a sparse file
	inline inlineFile

	shown    toldAttr // what the kernel was told last
	most     uint64   // … and the largest size that it may believe in
	behind   bool     // others have changed size or mtime since it was sure to know them
	paging   paging
	teaching teaching
	mapping  *mapping // while it is open for reading and writing

	kernelSize kernelSize
	kernelAuth kernelAuth

	locks   heldlocks.Set
	lockUID uint32 // who asked for one last: `capstan top` charges it with the unlock at a close

	dir   *dirState
	moved uint64 // the last of Client.moves into it: what was asked of its rank before shows it as it may have been then

	saved savedInode

	sizeSaid uint64 // of a seeded bug: the first size that the rank was told
}

// opens counts open files by what they need.
type opens struct{ rd, wr, rw, app, lazy int }

func (c *Client) inodeFor(i wire.Ino) *Inode {
	in := c.inodes[i]
	if in == nil {
		in = &Inode{c: c, ino: i, at: c.rank0}
		c.inodes[i] = in
	}
	return in
}

// moveTo notes which rank owns in. A rank that gave it away has taken back what it had granted, but
// for an answer that may still be on its way to us: nothing of it counts any more. A file that is open is announced there at
// once: the rank keeps what has lost its last name for those who say so.
func (in *Inode) moveTo(s *session) {
	if in.at == s {
		return
	}
	from := in.at
	if in.at = s; in.cap.id != 0 {
		from.ncaps--
		s.ncaps++ // until noCap
		in.voidShared(true)
		in.noCap()
		in.changed.wake()
		if in.used() {
			in.c.start(&wire.Request{Op: wire.OpOpen, Ino: in.ino, Want: in.wanted()}).gone = true // nobody waits for it
		}
	}
}

// used reports whether somebody has in open, or pages of it are still to be told of.
func (in *Inode) used() bool { return in.opens != (opens{}) || in.late != (wire.Time{}) }

// lose notes that something written is gone for good, and why.
func (in *Inode) lose(why error) {
	in.errSeq++
	in.errWhat, in.errTold = why, false
	in.save()
}

// heardAt is moveTo when a rank has said so that may not know the newest. Ranks speak over sessions of their own, and
// an old word of one may come behind a newer one of another. But no rank gives an inode away before we have given
// back all that it granted but for p: while we have more of it, it is where we have that from.
func (in *Inode) heardAt(s *session) bool {
	if in.at != s && in.cap.id != 0 {
		has := in.cap.implemented &^ caps.Pin
		if !in.usable() {
			has &= caps.AnyWrite // all else silence may have taken back
		}
		if has != 0 {
			return false
		}
	}
	in.moveTo(s)
	return true
}

func (in *Inode) isDir() bool { return in.attr.Mode&0170000 == 0040000 }
func (in *Inode) isReg() bool { return in.attr.Mode&0170000 == 0100000 }

func (c *Client) ref(in *Inode) {
	in.refs++
	in.unlist()
}

func (c *Client) unref(in *Inode) {
	in.refs--
	c.maybeIdle(in)
}

// applyStat takes in what a message of s shows of an inode: its rank owns it, or did when it said so.
func (c *Client) applyStat(s *session, st *wire.InodeStat) *Inode {
	in := c.inodeFor(st.Ino)
	if !in.heardAt(s) {
		if st.Cap != nil { // if it does own it, it must not wait for us
			s.releases = append(s.releases, wire.ReleasedCap{Ino: st.Ino, CapID: st.Cap.ID, Mseq: st.Cap.Mseq, IssueSeq: st.Cap.Seq})
			s.flushSoon()
		}
		return in
	}
	had, before := in.cap.issued, in.cap
	in.applyAttr(st)
	if st.Cap != nil {
		c.applyInline(in, st)
		c.applyCap(in, st.Cap, false, false)
		if r := &in.cap; r.issued != before.issued || r.pending != before.pending || r.maxSize != before.maxSize {
			in.changed.wake() // a GRANT would have said it, had there been no answer to say it with
		}
	}
	in.settleFresh(had, st)
	return in
}

// applyAttr merges attributes: what we changed and have not handed in is newer than what
// the rank says; a truncation it tells of is newer than our size.
func (in *Inode) applyAttr(st *wire.InodeStat) {
	in.hideOutdated(st)
	a, m := &in.attr, &st.Attr
	was, size := toldAttr{a.Size, a.Mtime}, in.statSize()
	defer func() {
		in.changedFrom(was)
		in.kernelSize.short = in.kernelSize.short || in.statSize() > size
		in.save()
	}()
	defer in.keepAtime(a.Atime, in.timeSeq)
	in.c.tickets.learn(st)
	in.applyBufferedSize(st)
	if t := m.Mode & 0170000; t != 0 {
		a.Mode, in.embedded = a.Mode&07777|t, st.Embedded
		in.quota.learn(st.Realm, in.c.quotas.gen)
	}
	if in.ever == 0 {
		a.Rdev, a.Btime = m.Rdev, m.Btime
		in.target = st.Target
	}
	if l := st.FileLayout(); l.ObjectSize != 0 && l != in.layout {
		in.layout = l
		in.blocks.forget()
	}
	if st.Valid&wire.MaskAuth != 0 {
		in.noteAuth(m)
		a.Mode, a.UID, a.GID, a.Btime, a.Rdev = m.Mode, m.UID, m.GID, m.Btime, m.Rdev
		in.hasACL, in.flags = st.HasACL, st.Flags
	}
	if st.Valid&wire.MaskLink != 0 {
		a.Nlink, in.heldElsewhere = m.Nlink, st.HeldElsewhere
	}
	if st.HasXattrs {
		in.xattrs, in.hasACL = st.Xattrs, st.HasACL
	}
	switch {
	case st.Valid&wire.MaskFile != 0:
		in.applyFile(st)
	case st.TruncSeq > in.tseq && st.Cap != nil && st.Cap.Pending&(caps.FileWr|caps.FileRd) != 0:
		// Others write as well, so the size is not the rank's to tell. But what we write from now on comes
		// after this truncation: a flush that knows of older ones only changes no size. And a read would
		// return zeros up to the old size.
		in.applyCut(st)
	}
	if st.TimeSeq > in.timeSeq { // also when it is not all: what we write from now on comes after that
		a.Atime, a.Mtime, in.timeSeq = m.Atime, m.Mtime, st.TimeSeq
	}
	a.Ctime = wire.MaxTime(a.Ctime, m.Ctime)
	a.Change = max(a.Change, m.Change)
	in.ever |= st.Valid
}

func (in *Inode) applyFile(st *wire.InodeStat) {
	a, m := &in.attr, &st.Attr
	// Our size and times may be newer. Of a flush on its way that is so only while the rank
	// has us hold Fw all along: after it took Fw back, the rank had the flush when it said this. A
	// flush with which we drop Fw unasked may cross the message.
	// But a new incarnation speaks of the file before it has run the resent flush.
	ours := in.dirty || in.nwr > 0 ||
		in.flushing > 0 && (in.resent || st.Cap != nil && in.cap.granted&st.Cap.Pending&(caps.FileWr|caps.FileBuffer) != 0)
	switch {
	case st.TruncSeq > in.tseq:
		in.applyCut(st)
	case st.TruncSeq < in.tseq:
		return // queued before a truncation that we know of
	case ours:
		a.Size = max(a.Size, m.Size)
	default:
		if a.Size != m.Size {
			in.blocks.forget()
		}
		a.Size = m.Size
	}
	a.Sparse = a.Sparse && ours || m.Sparse
	switch {
	case !ours:
		a.Atime, a.Mtime, in.timeSeq = m.Atime, m.Mtime, st.TimeSeq
	case st.TimeSeq == in.timeSeq: // else we have set them, and the rank that says this has not heard of it
		a.Atime, a.Mtime = m.Atime, wire.MaxTime(a.Mtime, m.Mtime)
	}
}

// applyCut takes a truncation in that is newer than those we know of.
func (in *Inode) applyCut(st *wire.InodeStat) {
	in.tseq, in.inline.max = st.TruncSeq, 0
	in.blocks.forget()
	in.attr.Size = st.Attr.Size
}

// settleFresh keeps fresh true: a group is fresh when its bit was there before and nothing
// says otherwise, or when its value came with this message.
func (in *Inode) settleFresh(had caps.Bits, st *wire.InodeStat) {
	if had&(caps.FileShared|caps.FileExcl) == 0 || in.fresh&wire.MaskFile == 0 {
		in.blocks.forget() // others may have written
	}
	valid := st.Valid
	if !st.HasXattrs {
		valid &^= wire.MaskXattr // current, and not shown
	}
	for _, g := range groups {
		if valid&g.mask != 0 {
			in.fresh |= g.mask
		} else if had&(g.shared|g.excl) == 0 {
			in.fresh &^= g.mask
		}
	}
}

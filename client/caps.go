package client

import (
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// capRec is the client's record of its cap (4.2).
type capRec struct {
	id      uint64 // 0: none
	mseq    uint32
	seq     uint32 // of the last message received
	applied uint32 // highest one whose duties are done: what we echo (Q-a)

	granted     caps.Bits // as told last
	pending     caps.Bits // granted, less what we have dropped unasked
	issued      caps.Bits // something new may start under these
	implemented caps.Bits // something may still be using these
	told        caps.Bits // wanted, as the rank knows it
	maxSize     uint64
	askedMax    uint64
	region      *caps.Region // confines Fr and Fw
	job         bool         // a revoke is being worked off
	owed        bool         // … and must be answered
	unsaid      bool         // an UPDATE found no session to be sent in
	surrendered bool         // given back unasked while the kernel knew the inode
}

// noCap forgets in's cap.
func (in *Inode) noCap() {
	if in.cap.id != 0 {
		in.at.ncaps--
	}
	in.c.endDelegation(in)
	in.inline.max = 0
	in.cap = capRec{surrendered: in.cap.surrendered}
	if in.quota.realm != 0 && in.mayBeUnlinked() {
		in.c.dirty[in] = struct{}{} // a tick joins its quotas
	}
}

// groups of attributes with the bits that guard them.
var groups = [...]struct {
	mask         wire.AttrMask
	shared, excl caps.Bits
}{
	{wire.MaskAuth, caps.AuthShared, caps.AuthExcl},
	{wire.MaskLink, caps.LinkShared, caps.LinkExcl},
	{wire.MaskXattr, caps.XattrShared, caps.XattrExcl},
	{wire.MaskFile, caps.FileShared, caps.FileExcl},
}

// writeBits are those whose loss takes the long way of 4.5.
const writeBits = caps.FileWr | caps.FileBuffer | caps.FileExcl | caps.FileAppend | caps.FileLazy

const (
	wantRead   = caps.FileShared | caps.FileCache | caps.FileRd | caps.AuthShared | caps.XattrShared
	wantWrite  = caps.FileShared | caps.FileWr | caps.FileAppend | caps.AuthShared | caps.XattrShared
	wantAppend = wantWrite | caps.FileExcl
)

// wanted is what the open files need. A file without I/O for caps_wanted_delay lets its wish go,
// so that a forgotten descriptor keeps nobody else from caching and buffering (4.2): a tick tells
// the rank, which then takes back what somebody else can use. The next read or write wishes anew.
func (in *Inode) wanted() caps.Bits {
	var w caps.Bits
	now := in.c.now()
	delay := int64(in.c.cfg.WantedDelay)
	if in.parkedRd > 0 || in.nrd > 0 || in.opens.rd > 0 && now-in.lastRd < delay {
		w |= wantRead
	}
	if in.writing() || in.opens.wr > 0 && now-in.lastWr < delay {
		w |= wantWrite
		if in.opens.lazy > 0 {
			w |= caps.FileLazy
		}
		if in.opens.app > 0 && (in.parked > 0 || in.append || now-in.lastWr < int64(time.Second)) {
			w |= caps.FileExcl
		}
	}
	if in.mapping.mayBeDirty() && in.cap.pending.Has(caps.FileBuffer) {
		w |= wantWrite // giving it up would drop the pages
	}
	return w &^ in.unusedCaps(now) &^ in.inlineUnwanted()
}

// writing reports whether a write is waiting, in progress or buffered.
func (in *Inode) writing() bool {
	return in.late != (wire.Time{}) || in.parked > 0 || in.nwr > 0 || in.buf != nil
}

// onCap handles GRANT, REVOKE, TRUNC and RANGE.
func (c *Client) onCap(s *session, m *wire.CapGrant) {
	st := &m.Stat
	if st.Cap == nil {
		return
	}
	c.barrier = max(c.barrier, st.Cap.Barrier)
	in := c.inodes[st.Ino]
	if m.Op == wire.CapExport {
		c.onExported(s, in, m.To)
		for _, ino := range m.With {
			c.onExported(s, c.inodes[ino], m.To)
		}
		return
	}
	if (in == nil || in.at != s || in.cap.id == 0 && s.state == sessOpen && m.Op != wire.CapGrantOp) && !in.believes(s) {
		// We dropped it meanwhile. A GRANT crossed our RELEASE, which the rank ignored then;
		// a REVOKE must not be met with silence (Q-f, Q-g).
		s.releases = append(s.releases, wire.ReleasedCap{Ino: st.Ino, CapID: st.Cap.ID, Mseq: st.Cap.Mseq, IssueSeq: st.Cap.Seq})
		s.sendReleases()
		return
	}
	switch m.Op {
	case wire.CapRange:
		in.cap.maxSize = max(in.cap.maxSize, st.Cap.MaxSize)
		in.changed.wake()
		return
	case wire.CapRevoke:
		if m.Again && in.cap.job && st.Cap.ID == in.cap.id && st.Cap.Seq == in.cap.seq {
			c.sayBusy(in)
			return
		}
	}
	had := in.cap.issued
	if in.dir != nil {
		in.dir.shared = m.Shared
	}
	in.doubt(st)
	in.applyAttr(st)
	c.applyInline(in, st)
	c.applyCap(in, st.Cap, m.Op == wire.CapRevoke, true)
	in.settleFresh(had, st)
	in.changed.wake()
}

// believes: a file that is open is never released, so a rank that speaks of our cap on it has it, whatever a name of another rank
// has said since. Nothing would keep it there once it loses its last name.
func (in *Inode) believes(s *session) bool { return in != nil && in.used() && in.heardAt(s) }

// onExported takes in that an inode went to another rank with the directory that it lies below. What we had
// of it we gave back before.
func (c *Client) onExported(s *session, in *Inode, to wire.Rank) {
	if in == nil || in.at != s || to < 0 || to >= wire.MaxRanks || to == s.num {
		return // forgotten, or heard of already from the other rank
	}
	in.moveTo(c.sessionWith(to))
}

// sayBusy answers a second ask for what is at work: if an operation at the store is what it
// waits for, the rank can see for itself whether its PG serves anybody (4.7).
func (c *Client) sayBusy(in *Inode) {
	prefix, _, _ := strings.Cut(in.object(0).Name, ".")
	pg, ok := c.objects.Waiting(func(o wire.ObjectID) bool {
		p, _, _ := strings.Cut(o.Name, ".")
		return o.Pool == in.layout.Pool && p == prefix
	})
	if ok && (in.nwr+in.nrd > 0 || in.buf != nil) && in.at.state == sessOpen {
		in.at.send(0, &wire.CapBusy{Ino: in.ino, PG: pg})
	}
}

// applyCap takes in the rank's newest word on a cap. owe: it must be answered.
func (c *Client) applyCap(in *Inode, m *wire.Cap, owe, own bool) {
	c.barrier = max(c.barrier, m.Barrier)
	r := &in.cap
	if in.isDir() && c.takeDelegationBit(in, m) {
		owe = true
	}
	if r.id != m.ID {
		// A new life of the cap: after a release, a stale spell or a failover. What is in
		// progress goes on; what it used is taken back like any other bit.
		if r.id == 0 {
			in.at.ncaps++
		}
		*r = capRec{id: m.ID, implemented: r.implemented, issued: r.issued, pending: r.pending, job: r.job, owed: r.owed, region: r.region}
	}
	r.mseq, r.seq, r.surrendered = m.Mseq, m.Seq, false
	if in.lru == nil && in.refs == 0 && in.nlookup > 0 {
		c.byKernel.push(in)
	}
	c.applyRegion(in, m)
	r.maxSize = m.MaxSize
	if r.maxSize < r.askedMax {
		r.askedMax = 0
	}
	if added := m.Pending &^ r.pending; added != 0 {
		if in.mapping != nil && added.Has(caps.FileBuffer) {
			in.mapping.epoch++
		}
		if in.isDir() && added&caps.FileShared != 0 {
			in.dirState().gen++ // names learned before are not covered
		}
	}
	r.granted, r.pending = m.Pending, m.Pending
	c.watchReader(in)
	in.unplaced = in.unplaced && m.Pending == 0
	r.owed = r.owed || owe
	leaving := r.implemented &^ r.pending
	if !r.job && leaving == 0 {
		r.issued, r.implemented = r.pending, r.pending
		r.applied = r.seq
		c.lateTimes(in)
		if r.owed {
			r.owed = false
			c.update(in, 0)
		}
		return
	}
	if r.job {
		return // the job looks at pending when it is done with what it knew
	}
	r.owed = true
	c.revoke(in)
}

// dirtyFields is the part of an UPDATE that hands dirty fields in.
func (in *Inode) dirtyFields(u *wire.CapUpdate, size uint64) {
	u.Dirty = caps.FileWr
	u.Set = in.dirtySet
	u.TruncSeq, u.TimeSeq = in.tseq, in.timeSeq
	u.Attr = wire.SetAttr{Size: size, Mtime: in.attr.Mtime, Ctime: in.attr.Ctime, Atime: in.attr.Atime}
}

// mayHandIn is the size that an UPDATE may hand in now. While data is buffered that is none,
// since a size ahead of its data would outlive us. But fsync insists, a writer that never pauses
// is told by and by, and a stat needs the times: all as far as data is in the store.
func (c *Client) mayHandIn(in *Inode) (size uint64, ok bool) {
	switch {
	case !in.dirty || in.homeless:
		return 0, false
	case in.buf == nil || in.cap.implemented&(caps.FileWr|caps.FileExcl|caps.FileBuffer) == 0:
		return in.attr.Size, true
	case in.buf.insist || in.paused() || c.now()-in.dirtyAt >= int64(c.cfg.DirtyExpire):
		in.buf.insist = false
		return min(in.attr.Size, max(in.lowest(), in.buf.sure)), true
	}
	return 0, false
}

// makeUpdate says where we stand on a cap: bits kept, bits wanted, dirty fields if any.
// A flush draws its tid here and is kept until safe.
func (c *Client) makeUpdate(in *Inode, wantMax uint64) *wire.CapUpdate {
	r, s := &in.cap, in.at
	u := &wire.CapUpdate{Ino: in.ino, CapID: r.id, Seq: r.applied, Mseq: r.mseq, Retained: in.retained(), Wanted: in.wanted(), WantMax: wantMax}
	r.told, u.Claim = u.Wanted, in.claim(u.Wanted)
	if u.Wanted != 0 {
		c.dirty[in] = struct{}{} // a tick lowers it again
	}
	c.watchReader(in)
	if size, ok := c.mayHandIn(in); ok {
		in.dirtyFields(u, size)
		in.dirty, in.dirtySet, in.ahead = false, 0, in.ahead && size < in.attr.Size
		if size < in.attr.Size {
			in.dirty, in.dirtySet, in.dirtyAt = true, wire.SetSize, c.now()
		}
		in.flushing++
		s.lastTid++
		u.FlushTid = s.lastTid
		s.kept = append(s.kept, &kept{tid: u.FlushTid, flush: u, in: in, turn: s.nextTurn()})
	}
	if in.paused() && in.dirty {
		u.BufferedSize = in.attr.Size
	}
	c.bugs.beforeFlush(in, u)
	u.Oldest = s.oldest()
	if in.dir != nil && len(in.dir.keep) > 0 && r.implemented&caps.FileShared == 0 {
		u.Names, in.dir.keep = in.dir.keep, nil
	}
	return u
}

// update sends an UPDATE.
func (c *Client) update(in *Inode, wantMax uint64) {
	if in.cap.id == 0 {
		return
	}
	u, s := c.makeUpdate(in, wantMax), in.at
	if in.cap.unsaid = s.state != sessOpen; !in.cap.unsaid {
		s.send(0, u)
		return
	}
	if wantMax > in.cap.maxSize {
		in.cap.askedMax = 0 // who waits for it asks again when there is somebody to ask
	}
	if u.FlushTid != 0 {
		s.kept[len(s.kept)-1].unsent = true
	}
}

// alone reports whether others hardly work in in's directory: we hold its Fs.
func (c *Client) alone(in *Inode) bool {
	d := c.inodes[in.parent]
	return d != nil && d.cap.issued&caps.FileShared != 0
}

// updateSoon is update for what nobody waits for: it leaves with the next message, or after
// linger. A REVOKE that comes meanwhile is answered behind it. In a directory that we do not
// hold Fs of, others work too: what we still seem to have would cost them a round trip.
func (c *Client) updateSoon(in *Inode) {
	if in.cap.id == 0 {
		return
	}
	if !c.alone(in) {
		c.update(in, 0)
		return
	}
	if u := c.makeUpdate(in, 0); in.at.state == sessOpen {
		in.at.sendSoon(u)
	}
}

// giveUp ends the use of bits that nothing uses any more; the next UPDATE says so (DROP, 4.3).
func (in *Inode) giveUp(bits caps.Bits) {
	r := &in.cap
	in.inline.max = 0
	r.implemented &^= bits
	r.pending &^= bits
	r.issued &^= bits
	in.c.noteShared(in)
	if r.implemented&(caps.FileExcl|caps.FileShared) == 0 {
		in.fresh &^= wire.MaskFile
	}
}

// soleWriter reports whether st says that nobody else may write the file. The rank then does not vouch
// for its size and times, but only our own changes can be newer. We may need them all the same: a
// message that crosses our giving up of caps brings those back without attributes.
func soleWriter(st *wire.InodeStat) bool {
	return st.Attr.Mode&syscall.S_IFMT == syscall.S_IFREG && st.Cap != nil &&
		st.Cap.Pending&(caps.FileWr|caps.FileBuffer|caps.FileExcl) != 0 && st.Cap.Pending&(caps.FileShared|caps.FileExcl) != 0
}

// tellWanted sends an UPDATE if the rank's idea of wanted is not ours.
func (c *Client) tellWanted(in *Inode) {
	if in.cap.id != 0 && (in.wanted() != in.cap.told || in.dirty) {
		c.update(in, 0)
	}
}

// maxTickFlushes bounds what a file that stays open adds to a stalled journal: with so many
// flushes not yet durable, its size and times wait for fsync, close or a revoke.
const maxTickFlushes = 4

// tickInode flushes what is older than a second and lowers what is no longer wanted.
func (c *Client) tickInode(in *Inode, now int64) {
	if in.at.state != sessOpen {
		return
	}
	if in.mayBeUnlinked() { // after a failover or migration, the quota's rank does not know it
		c.joinQuotas(in, in.quota.unlinked)
	}
	age := int64(c.cfg.DirtyExpire)
	if in.buf == nil {
		age /= 2
	}
	if in.flushing >= maxTickFlushes {
		return
	}
	if due := in.dirty && !in.homeless; due && now-in.dirtyAt >= age || !due && in.cap.id != 0 && in.wanted() != in.cap.told {
		c.update(in, 0)
	}
	if !in.dirty && in.buf == nil && in.cap.told == 0 && (in.opens == (opens{}) || in.rests(now)) &&
		(in.quota.realm == 0 || !in.mayBeUnlinked()) {
		delete(c.dirty, in)
		c.maybeIdle(in)
	}
}

// rests reports whether an open file will want no caps before its next use, so that ticks can skip it.
func (in *Inode) rests(now int64) bool {
	return now-max(in.lastRd, in.lastWr) >= int64(in.c.cfg.WantedDelay) && in.flushing == 0 &&
		!in.mapping.mayBeDirty() && in.wanted() == 0
}

// need waits until all bits of b are issued and usable. It drops no reference: callers take
// theirs after it returns, under the same lock. folio: the caller may own a kernel folio
// that a revoke's invalidation waits for, so the revoke must know of it.
func (c *Client) need(k *Caller, in *Inode, f *File, b caps.Bits, folio bool) error {
	return c.needUnless(k, in, f, b, wholeFile, folio, nil)
}

// needUnless is need for the bytes of r. It also returns when excused, if there is one, says so.
func (c *Client) needUnless(k *Caller, in *Inode, f *File, b caps.Bits, r byteRange, folio bool, excused func() bool) error {
	asked := uint32(0)
	first, missed, waited := true, false, false
	var probe *accessProbe
	defer func() { probe.stop() }()
	for {
		if f != nil && f.gen < in.lostGen {
			return ErrLost
		}
		if !in.inRegion(r) {
			first = in.footprint.missed(r) || first
			folio, missed = folio || !missed, true
		} else if in.cap.issued.Has(b) && in.usable() && !in.truncating || excused != nil && excused() {
			return nil
		}
		if in.cap.id == 0 && in.at.state == sessOpen {
			// No cap at all, after an eviction: open again.
			cl, err := c.do(k, &wire.Request{Op: wire.OpOpen, Ino: in.ino, Want: b | in.wanted()})
			c.doneWith(cl)
			if err != nil {
				return err
			}
			continue
		}
		if probe == nil {
			probe = c.probeAccess(in, b)
		} else if probe.err != nil {
			return probe.err
		}
		write := b&writeBits != 0
		if write {
			in.parked++
		} else {
			in.parkedRd++
		}
		if folio {
			// A revoke may be waiting for our folio. Once: two WRITEs that tell at each turn
			// wake each other for ever.
			folio = false
			in.changed.wake()
		}
		ev := in.changed.wait()
		if in.at.state == sessOpen && in.usable() && (first || asked != in.cap.seq) && !in.cap.job {
			first, asked = false, in.cap.seq
			if f != nil && write {
				in.lastWr = c.now()
			}
			c.dirty[in] = struct{}{}
			c.update(in, 0)
		}
		k.why = reason{kind: waitCaps, rank: in.at.num, ino: in.ino, bits: b &^ in.cap.issued}
		began := c.now()
		err := c.await(k, ev)
		in.countWait(k, began, !waited)
		waited = true
		if write {
			in.parked--
		} else {
			in.parkedRd--
		}
		if err != nil {
			return err
		}
	}
}

// voidShared forgets what may be taken back in silence: everything but w, x, b. Pages of
// the kernel are then of unknown age.
func (in *Inode) voidShared(stale bool) {
	if stale {
		in.cap.issued &= caps.AnyWrite | caps.Pin
		in.cap.implemented &= caps.AnyWrite | caps.Pin
		in.cap.pending &= caps.AnyWrite | caps.Pin
		for _, g := range groups {
			if in.cap.issued&g.excl == 0 { // what only a fence takes keeps our own value true
				in.fresh &^= g.mask
			}
		}
	}
	if in.pages {
		in.oldPages = true
	}
	in.c.noteShared(in)
	if in.dir != nil {
		in.dir.gen++
		in.dir.listing = nil
		in.dir.complete = false
		for _, d := range in.dir.names {
			d.lease = 0
		}
	}
}

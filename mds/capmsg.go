package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/wire"
)

// onCapUpdate is the client's side of a cap: the answer to a REVOKE, what it wants now, dirty
// fields to be written back, a wish for a larger write range; any of them, in one message.
func (r *Rank) onCapUpdate(s *sessions.Session, m *wire.CapUpdate) {
	s.Done.Acknowledge(m.Oldest)
	r.trace.Update(s, m)
	if s.State() == sessions.Reconnecting || m.Replay || unplaced(s, m.Ino) {
		r.collectFlush(s, m)
		return
	}
	in := r.cache.Inode(m.Ino)
	if in == nil {
		r.refuseFlush(s, m, "it is not here")
		return // Q-g: we forgot it only after the client gave it up
	}
	rec := in.Caps.Get(s.ID())
	if rec == nil || !rec.Current(m.CapID, m.Mseq) {
		// Q-d: it speaks of another cap. But a flush whose tid a later watermark would cover must
		// not be dropped in silence: sent between the client's reconnect and its hearing of the
		// new id, it is as good as one under that, if the bound that stands now allows it.
		if m.Dirty != 0 && rec != nil && rec.MayFlush(m.Dirty) {
			r.applyFlush(s, in, m)
		} else {
			r.refuseFlush(s, m, "the cap is no more")
		}
		return
	}
	if waitsWithNames(s, m.Ino) {
		live(s).late = append(live(s).late, m)
		return
	}
	if len(m.Names) > 0 && in.IsDir() {
		live(s).late = append(live(s).late, m)
		if !r.placesKnown(in, m.Names[:min(len(m.Names), wire.MaxKept)], func() { r.hearLate(s, m.Ino) }) {
			return // Fs counts as held until the names can be looked at
		}
		live(s).late = live(s).late[:len(live(s).late)-1]
	}
	before := rec.Issued
	flush := m.Dirty != 0 && rec.MayFlush(m.Dirty) // FW: by the bound before this message shrinks it
	if !flush {
		r.refuseFlush(s, m, rec.Issued)
	}
	still := caps.Pin
	if in.IsDir() && before.Has(caps.FileShared) && !m.Retained.Has(caps.FileShared) {
		still |= r.keepNames(s, in, m)
	}
	asked := rec.Revoking()
	rec.Answer(m.Seq, m.Retained|still)
	if !rec.Revoking() {
		if asked {
			r.delay.Observe(r.env.Now - rec.RevokedAt)
		}
		r.revokes.Unblock(ask{rec: rec})
	}
	if rec.Issued&(caps.FileWr|caps.FileBuffer) == 0 {
		rec.MaxSize = 0 // its range goes with the next entry of the inode
	}
	if flush {
		r.applyFlush(s, in, m)
	}
	r.wanted(in, rec, m.Wanted&rec.Wanted|r.permittedCaps(s, in, m.Wanted&^rec.Wanted))
	if m.WantMax > rec.MaxSize && rec.MaxSize != 0 {
		r.growRange(s, in, rec, m.WantMax)
	}
	if rec.Issued != before {
		r.engine.Changed(in)
	}
	if rec.Wanted&^rec.Pending != 0 || openWaits(in) {
		r.engine.Reissue(in)
	}
}

// waitsWithNames reports whether an update of ino waits for the names in it to be read. Behind the next one, in
// which Fs is given up as well, it would keep none of them.
func waitsWithNames(s *sessions.Session, ino wire.Ino) bool {
	return slices.ContainsFunc(live(s).late, func(x *wire.CapUpdate) bool { return x.Ino == ino })
}

// hearLate takes in what has waited, in its order.
func (r *Rank) hearLate(s *sessions.Session, ino wire.Ino) {
	var list []*wire.CapUpdate
	live(s).late = slices.DeleteFunc(live(s).late, func(x *wire.CapUpdate) bool {
		if x.Ino == ino {
			list = append(list, x)
		}
		return x.Ino == ino
	})
	for _, m := range list {
		if s.Alive() {
			r.onCapUpdate(s, m)
		}
	}
}

// refuseFlush is the end of a flush, if m is one, that cannot be taken. Its client hears that it is over: an fsync
// would wait for it until something else is safe.
func (r *Rank) refuseFlush(s *sessions.Session, m *wire.CapUpdate, why any) {
	if m.Dirty == 0 {
		return
	}
	r.logf(LogWarn, "session %v: flush of %v on ino %v refused: %v", s.Instance, m.Dirty, m.Ino, why)
	if m.FlushTid != 0 {
		r.ackFlush(s, m.FlushTid)
	}
}

// applyFlush writes dirty fields back under a forced wr (FW). It is applied once per (session,
// tid) (Q-h), and a size of before a truncate changes no size.
func (r *Rank) applyFlush(s *sessions.Session, in *cache.Inode, m *wire.CapUpdate) {
	if m.FlushTid != 0 {
		if _, done := s.Done.Find(m.FlushTid); done {
			r.ackFlush(s, m.FlushTid)
			return
		}
	}
	l := &in.Lock[cache.LockFile]
	forced := r.engine.Force(l, s.ID())
	v := &in.Rec
	if m.Set&wire.SetSize != 0 && m.TruncSeq == v.TruncSeq && in.IsReg() {
		// Nobody was given leave to write behind Reach.
		old := v.Size
		v.Size = max(v.Size, min(m.Attr.Size, v.Reach))
		r.resized(in, old)
	}
	v.MergeTimes(m)
	if m.Set&wire.SetCtime != 0 {
		v.Ctime = wire.MaxTime(v.Ctime, m.Attr.Ctime)
	}
	if m.Set&wire.SetSparse != 0 {
		v.Sparse = true
	}
	r.tidyRanges(in)
	e := r.updates.Begin()
	e.AddInode(in)
	r.submitBy(e, s, m.FlushTid, v.Ino, 0)
	if forced {
		r.engine.Unforce(l, s.ID())
	}
}

// wanted takes the client's present wishes, which replace the old ones.
func (r *Rank) wanted(in *cache.Inode, rec *caps.Record, w caps.Bits) {
	w &= issuableOn(in)
	if w&^rec.Pending != 0 {
		in.Caps.Ask(rec.Client)
	}
	if w != rec.Wanted {
		rec.Wanted = w
		r.engine.Changed(in)
	}
}

// onCapRelease drops caps under which nothing is dirty.
func (r *Rank) onCapRelease(s *sessions.Session, m *wire.CapRelease) {
	for i := range m.Caps {
		c := &m.Caps[i]
		in := r.cache.Inode(c.Ino)
		if in == nil {
			continue
		}
		rec := in.Caps.Get(s.ID())
		if rec == nil || !rec.Current(c.CapID, c.Mseq) {
			continue // Q-d
		}
		if !rec.Releasable(c.IssueSeq) { // Q-f: given again meanwhile
			r.releaseAnswers(in, s, rec, c.IssueSeq)
			continue
		}
		s.Recall.Released()
		r.trace.Add(c.Ino, s, trace.Event{Kind: "release"})
		r.dropCap(in, s, rec)
	}
}

// releaseAnswers counts a RELEASE that crossed a reply as the answer to the REVOKE that it has seen.
// The client takes the cap up again from that reply, and would not answer a second time.
func (r *Rank) releaseAnswers(in *cache.Inode, s *sessions.Session, rec *caps.Record, seq uint32) {
	if rec.Revoking() && seq >= rec.NarrowAt && seq < rec.Seq {
		r.onCapUpdate(s, &wire.CapUpdate{Ino: in.Ino(), CapID: rec.ID, Mseq: rec.Mseq, Seq: seq, Wanted: rec.Wanted})
	}
}

// onCapBusy: the flush that a revoke waits for waits itself, for a PG.
func (r *Rank) onCapBusy(s *sessions.Session, m *wire.CapBusy) {
	in := r.cache.Inode(m.Ino)
	if in == nil {
		return
	}
	if rec := in.Caps.Get(s.ID()); rec != nil && rec.Revoking() && rec.AskedTwice {
		r.revokes.Block(ask{rec: rec}, m.PG, r.env.Now)
		r.probeJournal()
		r.nextSession = timer.Earliest(r.nextSession, r.env.Now+r.sessions.Times.Revoke/20)
	}
}

// releaseInline takes the bits that a client gives up with a request, before the request's
// locks are taken: that saves the revoke.
func (r *Rank) releaseInline(s *sessions.Session, list []wire.CapUpdate) {
	for i := range list {
		r.onCapUpdate(s, &list[i])
	}
}

// capsGone looks whether an inode that lost a cap can go.
func (r *Rank) capsGone(in *cache.Inode) {
	if in.Caps.Len() > 0 {
		return
	}
	if in.IsStray() {
		r.noteStray(in)
	} else if n := len(in.Rec.Ranges); n > 0 && in.Primary() != nil && r.log.Writable() {
		// Nobody can write any more: without ranges the inode may leave the cache.
		if r.tidyRanges(in); len(in.Rec.Ranges) < n {
			r.updates.SubmitInode(in)
		}
	}
	r.cache.Touch(in) // it may be trimmed from now on
}

var _ = locker.None

// sizeChanged tells those who may keep clean pages that the file was cut: what lies behind
// is not the file's any more (4.3, TRUNC). Nobody holds r or w now; who gets them next hears
// of it with the grant.
func (r *Rank) sizeChanged(in *cache.Inode) {
	for _, rec := range in.Caps.All() {
		s := r.sessions.Get(rec.Client)
		if s == nil || !s.Alive() || rec.Issued&caps.FileCache == 0 {
			continue
		}
		rec.Seq++
		r.sendCap(s, in, rec, wire.CapTrunc, 0, false)
	}
}

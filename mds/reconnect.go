package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Reconnect (sections 6 and 7): the sessions that the journal knows say what they hold. Their
// caps are believed: they were given by our predecessor, whose rules are ours. Nothing is
// granted before all have spoken or the silent ones are fenced.

const (
	windowAfterLast = 3e9 // the window ends so long after the last answering client
)

// startReconnect waits for the sessions of before; without any there is nothing to wait for.
func (r *Rank) startReconnect() {
	r.flocks.Freeze()
	r.window, r.lastAnswer = r.env.Now, r.env.Now
	for _, s := range r.sessions.All() {
		s.LastRenew, s.LastRequest = r.env.Now, r.env.Now
	}
	for _, s := range slices.Clone(r.sessions.All()) {
		if r.osdmap != nil && r.osdmap.IsBlocklisted(s.Instance) {
			// The rank before us evicted it and died before its caches had ended.
			r.evict(s, "the instance is fenced")
			r.silentUntil = r.env.Now + slack(r.sessions.Times.Validity+r.sessions.Times.Kernel()+r.leaseGrace())
		}
	}
	early := r.early
	r.early = nil
	for i := range early {
		r.onMessage(&early[i])
	}
	r.maybeReconnected()
}

// tooEarly keeps what comes while the journal is still being read: nobody is known yet.
func (r *Rank) tooEarly(ev *Event) bool {
	if r.env.State >= clustermap.RankReconnect {
		return false
	}
	r.early = append(r.early, *ev)
	return true
}

func (r *Rank) windowEnd() int64 {
	return min(r.lastAnswer+windowAfterLast, r.window+min(r.sessions.Times.Revoke, 10e9))
}

// onReconnect takes one part of what a session holds.
func (r *Rank) onReconnect(s *sessions.Session, ev *Event, m *wire.Reconnect) {
	if s == nil || s.State() != sessions.Reconnecting || r.window == 0 {
		if s != nil && s.Alive() {
			// It lost its transport's memory while we live on: what it says it holds and what
			// we think may differ, and nothing tells which messages it saw.
			r.evict(s, "it lost the thread of its session")
		}
		r.eff.Sends = append(r.eff.Sends, Send{ev.Session, ev.Tid, &wire.Reconnected{RankInstance: r.cfg.Instance, Barrier: r.store.Barrier()}})
		return
	}
	if r.osdmap != nil && r.osdmap.IsBlocklisted(s.Instance) {
		r.evict(s, "the instance is fenced") // by the holder before us, who died before the close was durable
		return
	}
	s.LastRenew, r.lastAnswer = r.env.Now, r.env.Now
	s.Done.Acknowledge(m.Oldest)
	s.Features |= m.Features
	live(s).last = live(s).last || m.Last
	live(s).parts++
	r.claimLocks(s, m.Locks)
	said := live(s).said
	for i := range m.Caps {
		c := m.Caps[i]
		live(s).parts++
		r.openByHint(c.Ino, c.Parent, c.Name, r.withinScope(s, func(p subtree.Place) {
			if said != live(s).said {
				// it says so again
			} else if p.Inode == nil && p.Rank != wire.NoRank {
				live(s).left = append(live(s).left, leftCap{c.Ino, p.Rank})
			} else {
				r.reclaim(s, p.Inode, &c)
			}
			live(s).parts--
			r.maybeReconnected()
		}))
	}
	live(s).parts--
	r.maybeReconnected()
}

// undeclare forgets what a session has said so far whose link ended before the reconnect did: it says
// all of it again over the next one. The caps stay, which are no more for being said twice.
func (r *Rank) undeclare(s *sessions.Session) {
	live(s).said++
	live(s).last, live(s).unplaced, live(s).left, live(s).coming, live(s).replay = false, nil, nil, nil, nil
	r.dropClaims(s, func(*lockClaim) bool { return true })
}

// leftCap is a cap of an inode that went to another rank in the life before; its client may not have heard.
type leftCap struct {
	ino wire.Ino
	to  wire.Rank
}

// reclaim installs a cap that the client says it has, under a new id. What the rows do not
// allow it is asked back as soon as they are known.
func (r *Rank) reclaim(s *sessions.Session, in *cache.Inode, c *wire.ReconnectCap) {
	if s.State() != sessions.Reconnecting || c.Ino != wire.RootIno && c.Ino < wire.FirstFreeIno {
		return
	}
	if in == nil {
		// Its create may not have been durable: a request resent by the same client makes it
		// again, and then its cap is put there.
		live(s).unplaced = append(live(s).unplaced, *c)
		return
	}
	r.place(s, in, c)
}

func (r *Rank) place(s *sessions.Session, in *cache.Inode, c *wire.ReconnectCap) {
	if in.Caps.Get(s.ID()) != nil {
		return
	}
	rec := r.capFor(in, s)
	has := c.Issued&issuableOn(in) | caps.Pin
	if rangeEnd(in, s) == 0 {
		has &^= caps.AnyWrite | caps.FileAppend // nobody is told of w before its range is durable
	}
	rec.Show(has)
	if err := in.Caps.Exclusive(); err != nil {
		// One of two does not speak the truth. The fence ends what it may write, and the quiet
		// what it may cache.
		r.logf(LogError, "session %v claims %v: %v", s.Instance, has, err)
		rec.Seize(caps.FileMask)
		r.silentUntil = max(r.silentUntil, r.env.Now+slack(r.sessions.Times.Validity+r.sessions.Times.Kernel()))
		r.evict(s, "what it says it holds others hold")
		return
	}
	rec.Wanted = c.Wanted & issuableOn(in)
	if s.Policy != nil && !s.Policy.MayWrite(accessFacts(in, confine.Unknown)) {
		rec.Wanted &^= confine.WriteCaps
	}
	if rec.Issued&caps.FileWr != 0 {
		rec.MaxSize = rangeEnd(in, s)
	}
	r.reclaimed = append(r.reclaimed, in)
}

// claim gives the client that has made in again, with the number it had, the cap that it says
// it had on it all along.
func (r *Rank) claim(q *request, in *cache.Inode) {
	if !q.replay {
		return
	}
	s := q.sess
	i := slices.IndexFunc(live(s).unplaced, func(c wire.ReconnectCap) bool { return c.Ino == in.Ino() })
	if i < 0 {
		return
	}
	c := live(s).unplaced[i]
	live(s).unplaced = slices.Delete(live(s).unplaced, i, i+1)
	if c.Issued&caps.FileWr != 0 && rangeEnd(in, s) == 0 {
		r.setRange(in, s, roundUp(1, uint64(in.Rec.ObjectSize))) // what the lost entry gave it
	}
	r.place(s, in, &c)
	r.chooseRows()
	r.sendCap(s, in, in.Caps.Get(s.ID()), wire.CapGrantOp, 0, false)
}

// unplaced reports whether a cap that s says it has on ino has found no place yet.
func unplaced(s *sessions.Session, ino wire.Ino) bool {
	return slices.ContainsFunc(live(s).unplaced, func(c wire.ReconnectCap) bool { return c.Ino == ino })
}

// dropUnplaced tells clients to let go of what nobody made again.
func (r *Rank) dropUnplaced() {
	for _, s := range r.sessions.All() {
		for _, c := range live(s).unplaced {
			r.logf(LogWarn, "session %v: cap on %v cannot be placed", s.Instance, c.Ino)
			r.capID++
			r.sessions.Send(s, 0, 0, &wire.CapGrant{Op: wire.CapRevoke, Stat: wire.InodeStat{Ino: c.Ino, Cap: &wire.Cap{ID: r.capID, Seq: 1, Barrier: r.store.Barrier()}}})
		}
		live(s).unplaced = nil
	}
}

// collectFlush keeps an un-acked flush for clientreplay: it and the unsafe requests run in
// the order in which the client sends them, in which they were done before.
func (r *Rank) collectFlush(s *sessions.Session, m *wire.CapUpdate) {
	if m.Dirty == 0 {
		return
	}
	if r.window != 0 || unplaced(s, m.Ino) {
		live(s).replay = append(live(s).replay, replayItem{tid: m.FlushTid, flush: m})
		return
	}
	r.replayFlush(s, m)
}

// replayFlush applies a resent flush. Its cap id is of another life; the bound is ours (FW).
func (r *Rank) replayFlush(s *sessions.Session, m *wire.CapUpdate) {
	if m.FlushTid != 0 {
		if _, done := s.Done.Find(m.FlushTid); done {
			r.ackFlush(s, m.FlushTid)
			return
		}
	}
	in := r.cache.Inode(m.Ino)
	if in == nil || in.IsStub() || in.Primary() == nil {
		r.refuseFlush(s, m, "it is not here any more")
		return
	}
	if !r.mayReplayFlush(s, in) {
		r.refuseFlush(s, m, "its key may not write to the file")
		return
	}
	// That the bound allowed it was seen when it came first; the bits may have been given up
	// in the same message. What they went to then rests on this flush, so nobody has it.
	var had caps.Bits
	rec := in.Caps.Get(s.ID())
	if rec != nil {
		had = rec.Issued
	}
	r.applyFlush(s, in, m)
	if rec != nil && had&caps.FileWr == 0 {
		rec.Seq++                                                          // Q-a
		r.sendCap(s, in, rec, wire.CapGrantOp, had&caps.FileShared, false) // what it heard at Reconnected was older
	}
}

// tickReconnect ends the window: who was silent is fenced. The rank goes on when they are.
func (r *Rank) tickReconnect() int64 {
	if r.window == 0 {
		return 0
	}
	if due := r.windowEnd(); r.env.Now < due {
		return due
	}
	silent := false
	for _, s := range slices.Clone(r.sessions.All()) {
		if s.State() == sessions.Reconnecting && !live(s).last { // who has spoken waits with us for what is still being read
			silent = true
			r.evict(s, "it did not reconnect in time")
		}
	}
	if silent {
		// What they cache is not known to us. Until their kernels have forgotten it, nobody
		// may change what they could be looking at.
		r.silentUntil = r.window + slack(r.sessions.Times.Validity+r.sessions.Times.Kernel()+r.leaseGrace())
	}
	r.maybeReconnected()
	return r.env.Now + 1e9
}

// leaseGrace is G: for so long the rank before us may have acknowledged renewals.
func (r *Rank) leaseGrace() int64 { return r.cfg.GraceNs }

// maybeReconnected goes on when every session of before has spoken or is fenced.
func (r *Rank) maybeReconnected() {
	if r.window == 0 || r.env.State != clustermap.RankReconnect {
		return
	}
	for _, s := range r.sessions.All() {
		if s.State() == sessions.Evicting || s.State() == sessions.Reconnecting && !(live(s).last && live(s).parts == 0) {
			return
		}
	}
	r.window = 0
	r.chooseRows()
	for _, s := range r.sessions.All() {
		if s.State() != sessions.Reconnecting {
			continue
		}
		s.SetState(sessions.Open)
		for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
			r.sendCap(s, r.cache.Inode(wire.Ino(rec.Ino)), rec, wire.CapGrantOp, 0, false)
		}
		r.sessions.Send(s, 0, 0, &wire.Reconnected{Known: true, RankInstance: r.cfg.Instance, Barrier: r.store.Barrier()})
		for _, l := range live(s).left {
			r.sessions.Send(s, 0, 0, &wire.CapGrant{Op: wire.CapExport, To: l.to, Stat: wire.InodeStat{Ino: l.ino, Cap: &wire.Cap{Barrier: r.store.Barrier()}}})
		}
		live(s).left = nil
	}
	for _, ino := range r.cache.SortedInos() {
		if in := r.cache.Inode(ino); len(in.Rec.Ranges) > 0 && in.Primary() != nil {
			r.recoverUnknown(in)
		}
	}
	r.recovered()
}

// recovered goes on to clientreplay when no size is being recovered any more.
func (r *Rank) recovered() {
	if r.env.State == clustermap.RankReconnect && r.window == 0 && r.probing == 0 {
		r.reconnectDone()
	}
}

// chooseRows sets the file locks of reclaimed inodes to rows that hold what clients say they
// have (5.7): exclusive or caching beside writing means a loner, several writers mean mix.
func (r *Rank) chooseRows() {
	table := locker.IFile.Table()
	excl, _ := table.State("excl")
	mix, _ := table.State("mix")
	for _, in := range r.reclaimed {
		if in.Dropped() {
			continue
		}
		var loner uint64
		writers, others := 0, 0
		for _, rec := range in.Caps.All() {
			f := rec.Issued & caps.FileMask
			switch {
			case f&(caps.FileExcl|caps.FileBuffer) != 0, f&caps.FileWr != 0:
				loner = rec.Client
				writers++
			case f != 0:
				others++
			}
		}
		switch {
		case writers == 0:
		case writers == 1 && others == 0:
			in.Caps.SetLoner(loner, r.env.Now)
			in.Lock[cache.LockFile].BeginReplica(excl)
		default:
			in.Lock[cache.LockFile].BeginReplica(mix)
		}
		r.engine.Changed(in)
		r.engine.Reissue(in)
	}
	r.reclaimed = nil
}

// inQuiet holds a change back while silent sessions of before may still cache what it would
// change. The tick that ends the quiet wakes it.
func (r *Rank) inQuiet(q *request) bool {
	if r.env.Now >= r.silentUntil || !q.Op.Mutates() && q.Op < firstOwnOp || q.replay {
		return false
	}
	r.hushed = append(r.hushed, r.waker(q))
	return true
}

// endQuiet runs what was held back.
func (r *Rank) endQuiet() (next int64) {
	if r.env.Now < r.silentUntil {
		return r.silentUntil
	}
	for _, wake := range r.hushed {
		wake()
	}
	r.hushed = nil
	if r.silentUntil != 0 {
		r.silentUntil = 0
		r.reissueAll() // writers may have w again
		for _, c := range r.copies {
			r.engine.Touch(&c.lock[0]) // other ranks may want to change names
		}
	}
	return 0
}

// reissueAll looks again at what every client may have.
func (r *Rank) reissueAll() {
	for _, ino := range r.cache.SortedInos() {
		if in := r.cache.Inode(ino); in.Caps.Len() > 0 {
			r.engine.Changed(in)
			r.engine.Reissue(in)
		}
	}
}

package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initCaps() {
	r.revokes = sessions.NewRevokes(revokeHost{r}, r.sessions.Times.Revoke, r.sessions.Times.Silence())
	r.fsOwed = map[*cache.Dir]map[*sessions.Session]*owing{}
	r.deadlocks = deadlock.New(waitGraph{r}, &r.env.Timers, r.cfg.Epoch)
	r.flocking = map[uint64]*request{}
	r.offers = map[wire.Ino]*offer{}
	r.flocks = filelock.NewGraph(r.cfg.Epoch, r.cfg.MaxFileLocks, r.cfg.Wrong)
	r.capID = uint64(r.cfg.Epoch) << 40 // a message that names a cap of another life must not fit one of ours (Q-d)
}

// fromSession takes everything of the conversation but requests.
func (r *Rank) fromSession(s *sessions.Session, ev *Event) {
	if m, isOpen := ev.Msg.(*wire.SessionOpen); isOpen {
		r.onSessionOpen(s, ev, m)
		return
	}
	if m, isRec := ev.Msg.(*wire.Reconnect); isRec {
		r.onReconnect(s, ev, m)
		return
	}
	if s == nil || s.State() == sessions.Dead || s.State() == sessions.Evicting || s.State() == sessions.Closing {
		if s == nil {
			r.eff.Sends = append(r.eff.Sends, Send{ev.Session, 0, &wire.Evicted{Reason: "no session"}})
		}
		return
	}
	switch m := ev.Msg.(type) {
	case *wire.Renew:
		r.onRenew(s, m)
	case *wire.CapUpdate:
		r.onCapUpdate(s, m)
	case *wire.CapRelease:
		r.onCapRelease(s, m)
	case *wire.CapBusy:
		r.onCapBusy(s, m)
	case *wire.LeaseAck:
		r.onLeaseAck(s, m)
	case *wire.LockProbeAck:
		r.lockProbes.acked(&r.env.Timers, s, m.Seq)
	case *wire.LockCancel:
		r.onLockCancel(s, m)
	case *wire.LocksComing:
		r.onLocksComing(s, m)
	case *wire.SessionClose:
		r.onSessionClose(s, ev.Tid)
	default:
		// A peer's mistake must not end the rank.
		r.logf(LogWarn, "session %v: unexpected %v", s.Instance, ev.Msg.WireType())
	}
}

// onSessionOpen makes a session; SessionOpened leaves when the open is durable (ES3), so that
// a successor knows whom to expect.
func (r *Rank) onSessionOpen(s *sessions.Session, ev *Event, m *wire.SessionOpen) {
	if r.osdmap != nil && r.osdmap.IsBlocklisted(m.Instance) {
		r.eff.Sends = append(r.eff.Sends, Send{ev.Session, ev.Tid, &wire.Evicted{Reason: "the instance is fenced"}})
		return
	}
	if s != nil {
		s.Features = m.Features
		r.openAgain(s, ev)
		return
	}
	if m.Instance.Nonce == 0 || SessionKey(m.Instance.Nonce) != ev.Session {
		r.eff.Sends = append(r.eff.Sends, Send{ev.Session, ev.Tid, &wire.Evicted{Reason: "the session's key is not its instance's nonce"}})
		return
	}
	if r.env.State != clustermap.RankActive {
		r.opens = append(r.opens, *ev)
		return
	}
	s = r.sessions.Add(m.Instance, m.Host, sessions.Opening)
	s.LastRenew, s.LastRequest = r.env.Now, r.env.Now
	s.Features = m.Features
	r.identify(s, ev.Identity)
	e := r.updates.Begin()
	e.Opened = append(e.Opened, s.Record())
	pos := r.updates.Submit(e)
	tid := ev.Tid
	r.log.WhenDurable(pos, func() {
		if s.State() == sessions.Opening {
			s.SetState(sessions.Open)
			r.sendOpened(s, tid, pos)
		}
	})
}

// openAgain answers who asks for the session that it has: the answer got lost, with a transport or
// with the rank before us. Its client counts its validity from this message on.
func (r *Rank) openAgain(s *sessions.Session, ev *Event) {
	switch {
	case s.State() == sessions.Reconnecting && live(s).parts == 0 && s.Caps.Len()+len(live(s).claims) == 0:
		r.lastAnswer = r.env.Now // it has heard of nothing, so it holds nothing
	case s.State() == sessions.Open || s.State() == sessions.Stale:
	default:
		return
	}
	s.SetState(sessions.Open)
	s.LastRenew, s.LastRequest, live(s).refused = r.env.Now, r.env.Now, 0
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		rec.Stale = false
		r.engine.Changed(r.cache.Inode(wire.Ino(rec.Ino)))
	}
	if r.env.State != clustermap.RankActive {
		r.opens = append(r.opens, *ev)
		r.maybeReconnected()
		return
	}
	r.sendOpened(s, ev.Tid, 0)
}

func (r *Rank) sendOpened(s *sessions.Session, tid uint64, pos journal.Pos) {
	m := &wire.SessionOpened{
		RankInstance: r.cfg.Instance,
		ValidityMs:   uint32(r.sessions.Times.Validity / 1e6), KernelMs: uint32(r.sessions.Times.Kernel() / 1e6),
		Barrier:    r.store.Barrier(),
		LayoutPool: r.cfg.DataPool, ObjectSize: r.cfg.ObjectSize,
	}
	if r.root != nil && s.Policy.HasPath() {
		m.RootStat = *confine.AncestorStat(wire.RootIno, record.ModeDir)
	} else if r.root != nil { // only rank 0 has it
		st, stamp := r.statFor(r.root, s, wire.MaskAll, 0)
		m.RootStat = *st
		pos = max(pos, stamp)
	}
	r.sessions.Send(s, pos, tid, m)
}

// replayOpens takes the opens that came before the rank was active.
func (r *Rank) replayOpens() {
	opens := r.opens
	r.opens = nil
	for i := range opens {
		r.onSessionOpen(r.sessions.Get(uint64(opens[i].Session)), &opens[i], opens[i].Msg.(*wire.SessionOpen))
	}
}

// onRenew extends the session. The ack names the renewal it answers: the client counts its
// validity from when it sent that one. A late renewal is answered "stale", and what was not
// taken meanwhile is granted again.
func (r *Rank) onRenew(s *sessions.Session, m *wire.Renew) {
	s.LastRenew = r.env.Now
	ack := &wire.RenewAck{Seq: m.Seq, Barrier: r.store.Barrier()}
	if s.State() != sessions.Stale {
		r.sessions.Send(s, 0, 0, ack)
		return
	}
	s.SetState(sessions.Open)
	live(s).refused = 0
	ack.Stale = true
	r.sessions.Send(s, 0, 0, ack)
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		rec.Stale = false
		// What was taken by silence the client may still believe in: it hears what it has.
		rec.Seq++
		in := r.cache.Inode(wire.Ino(rec.Ino))
		op := wire.CapGrantOp
		if rec.Revoking() {
			op = wire.CapRevoke
			rec.NarrowAt = rec.Seq
		}
		r.sendCap(s, in, rec, op, 0, false)
		r.engine.Changed(in)
		r.engine.Reissue(in)
	}
}

// becomeStale stops granting to a session whose validity has passed.
func (r *Rank) becomeStale(s *sessions.Session) {
	s.SetState(sessions.Stale)
	r.logf(LogInfo, "session %v (%s) is stale", s.Instance, s.Host)
	for rec := s.Caps.First(); rec != nil; rec = rec.Next() {
		rec.Stale = true
		r.engine.Changed(r.cache.Inode(wire.Ino(rec.Ino)))
	}
}

// onSessionClose ends a session whose client has flushed and released everything.
func (r *Rank) onSessionClose(s *sessions.Session, tid uint64) {
	r.killRequests(s)
	r.dropFileLocks(s, 0)
	r.dropAll(s)
	pos := r.submitClose(s)
	r.sessions.Send(s, pos, tid, &wire.SessionClosed{})
	s.SetState(sessions.Closing)
	r.log.WhenDurable(pos, func() { r.goodbye(s) })
}

func (r *Rank) goodbye(s *sessions.Session) {
	r.sessions.Release() // its SessionClosed leaves first
	s.SetState(sessions.Dead)
	r.removeSession(s)
	r.eff.Hangup = append(r.eff.Hangup, SessionKey(s.ID()))
}

// submitClose journals the end of a session: its completed set may be dropped.
func (r *Rank) submitClose(s *sessions.Session) journal.Pos {
	e := r.updates.Begin()
	e.Closed = append(e.Closed, s.ID())
	return r.updates.Submit(e)
}

// sessionGone: the transport has ended for good. The client may have died or lost its way;
// what it holds stays until it renews, is asked and does not answer, or autoclose.
func (r *Rank) sessionGone(key SessionKey) {
	r.opens = slices.DeleteFunc(r.opens, func(e Event) bool { return e.Session == key })
	if s := r.sessions.Get(uint64(key)); s != nil && s.State() == sessions.Reconnecting {
		r.undeclare(s)
	}
}

// tickSessions does what is due: stale sessions, the ladder, silence, turns, reconnect.
func (r *Rank) tickSessions() {
	var next int64
	r.sessions.SendDelayed(r.env.Now)
	r.tellPlaces()
	for i := 0; i < r.sessions.Len(); i++ {
		s := r.sessions.All()[i]
		switch s.State() {
		case sessions.Open:
			due := s.LastRenew + r.staleAfter()
			if due <= r.env.Now {
				r.becomeStale(s)
				next = timer.Earliest(next, r.tickStale(s))
				continue
			}
			next = timer.Earliest(next, due)
		case sessions.Stale:
			next = timer.Earliest(next, r.tickStale(s))
		}
	}
	next = timer.Earliest(next, r.revokes.Tick(r.env.Now))
	next = timer.Earliest(next, r.layGhosts())
	next = timer.Earliest(next, r.turnLoners())
	next = timer.Earliest(next, r.tickReconnect())
	next = timer.Earliest(next, r.tickRecall())
	next = timer.Earliest(next, r.endQuiet())
	r.nextSession = next
}

// tickStale evicts a silent session when nothing was heard of it for long, or when somebody
// has waited R for one of its file locks: only its fence frees them.
func (r *Rank) tickStale(s *sessions.Session) (next int64) {
	due := s.LastRenew + r.sessions.Times.Autoclose()
	if due <= r.env.Now {
		r.evict(s, "it was not heard of for long")
		return 0
	}
	since := r.wantedSince(s)
	if since == 0 {
		return due
	}
	if since+r.sessions.Times.Revoke <= r.env.Now {
		r.evict(s, "it is silent and others wait for its file locks")
		return 0
	}
	return min(due, since+r.sessions.Times.Revoke)
}

// sessionDeadline is when tickSessions has something to do, as far as is known: what a step adds
// is due no sooner than the quantum of a turn, so a coarse clock is added while somebody is
// asked.
func (r *Rank) sessionDeadline() int64 {
	next := r.nextSession
	if next == 0 && r.sessions.Len() > 0 {
		next = r.env.Now + r.sessions.Times.Validity/5
	}
	next = timer.Earliest(next, r.revokes.Deadline())
	next = timer.Earliest(next, r.nextLoner())
	next = timer.Earliest(next, r.sessions.Deadline())
	if len(r.untold) > 0 {
		next = timer.Earliest(next, r.untold[0].due)
	}
	if r.window != 0 {
		next = timer.Earliest(next, r.windowEnd())
	}
	if len(r.mem.crowded) > 0 {
		next = timer.Earliest(next, r.env.Now+recallEvery)
	}
	if r.silentUntil > r.env.Now {
		next = timer.Earliest(next, r.silentUntil)
	}
	if next == 0 {
		next = r.env.Now + 1e9 // nobody is here: a look now and then (it was one each millisecond, 7 % of a processor)
	}
	return max(next, r.env.Now+1e6)
}

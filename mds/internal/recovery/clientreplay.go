package recovery

import (
	"cmp"
	"slices"

	"maps"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

type heldRequest struct {
	*wire.Request
	session *sessions.Session
}

// Hold keeps a request that has arrived while the rank is not active. A stopping rank drops it.
func (r *Recovery) Hold(s *sessions.Session, m *wire.Request) {
	switch {
	case !r.Running():
	case m.Flags&wire.ReqReplay != 0 && m.Op.Mutates() && r.Env.State == clustermap.RankReconnect:
		if r.keepResent(s, m) {
			r.checkGivenIno(s, m)
		}
	case r.inbox.reserve(s.ID(), m) == 0:
		r.Sessions.RefuseExcess(s, m.Tid, "requests wait for the recovery of the rank")
	default:
		r.held = append(r.held, heldRequest{m, s})
	}
}

// keepResent keeps a request or a flush for client replay. Beyond the limit it evicts the session,
// because its client has seen these succeed.
func (r *Recovery) keepResent(s *sessions.Session, m wire.Message) bool {
	if r.inbox.reserve(s.ID(), m) == 0 {
		r.Sessions.Distrust(s, "it resends more than a recovering rank can hold")
		return false
	}
	r.clients[s].resent = append(r.clients[s].resent, m)
	return true
}

// receiveHeld runs the held requests, before the messages that are still in the inbox.
func (r *Recovery) receiveHeld(held []heldRequest) {
	b := &r.inbox
	var first []heldMessage
	for _, h := range held {
		from := b.sender(h.session.ID())
		from.queued++
		first = append(first, heldMessage{from: from, handle: func() {
			if h.session.Alive() {
				r.Requests.Receive(h.session, h.Request)
			}
		}})
	}
	b.queue = append(first, b.queue...)
	r.drainInbox()
}

// checkGivenIno lets a restricted key's create keep its inode number only if no inode has it. The key
// could otherwise take over a file that is not cached.
func (r *Recovery) checkGivenIno(s *sessions.Session, m *wire.Request) {
	if ino := m.GivenIno; s.Policy != nil && ino != 0 {
		m.GivenIno = 0
		r.Locate(ino, r.lookup(s, func(p subtree.Place) {
			if p == (subtree.Place{Rank: wire.NoRank}) {
				m.GivenIno = ino
			}
		}))
	}
}

// CancelLock interrupts a held request for a file lock.
func (r *Recovery) CancelLock(s *sessions.Session, tid wire.Tid) {
	r.held = slices.DeleteFunc(r.held, func(h heldRequest) bool {
		match := h.session == s && h.Tid == tid && h.Op == wire.OpSetlk
		if match {
			r.Sessions.Fail(s, tid, errno.EINTR)
		}
		return match
	})
}

// Intercept takes over the cap updates that belong to the rank's previous holder.
func (r *Recovery) Intercept(s *sessions.Session, m *wire.CapUpdate) bool {
	if len(r.regrants.queue) > 0 {
		r.regrant(s, m.Ino) // the update has the old id, and the client repeats it with the new one
	}
	c := r.clients[s]
	switch missing := c.misses(m.Ino); {
	case !reconnecting(s) && !m.Replay && !missing:
		return false
	case m.Dirty == 0:
	case r.window.open || missing:
		r.keepResent(s, m)
	default:
		r.replayFlush(s, m)
	}
	return true
}

// Continue follows every event. It ends reconnect if it can, replays requests and flushes until one
// has to wait, and then activates the rank.
func (r *Recovery) Continue() {
	r.checkWindow()
	if r.Env.State != clustermap.RankClientReplay || r.replaying || r.waitsFor.Alive() {
		return
	}
	r.replaying = true
	defer func() { r.replaying = false }()
	turn := r.Env.Turn()
	for _, s := range r.Sessions.All() {
		for c := r.clients[s]; len(c.resent) > 0 && s.Alive(); {
			if !turn.Next() {
				return
			}
			next := c.resent[0]
			c.resent = c.resent[1:]
			if m, isFlush := next.(*wire.CapUpdate); isFlush {
				r.replayFlush(s, m)
			} else {
				r.replayRequest(s, next.(*wire.Request))
				if r.waitsFor.Alive() {
					return
				}
			}
		}
	}
	r.probeDroppedFlushes()
	r.activate()
}

// probeDroppedFlushes recovers the sizes that evicted sessions had resent. An fsync may rest on them,
// and a fence probes only the files on which its session has a cap.
func (r *Recovery) probeDroppedFlushes() {
	byID := func(a, b *sessions.Session) int { return cmp.Compare(a.ID(), b.ID()) }
	for _, s := range slices.SortedFunc(maps.Keys(r.clients), byID) {
		r.Env.Work(len(r.clients[s].resent))
		for _, m := range r.clients[s].resent {
			flush, isFlush := m.(*wire.CapUpdate)
			if !isFlush {
				continue
			}
			if in := r.cached(flush.Ino); in != nil && in.Primary() != nil && in.Caps.Get(s.ID()) == nil {
				if r.Caps.ProbeRange(s, in) {
					r.Caps.Host.Abandoned(s.Mount(), in)
				}
				r.Caps.Refresh(in)
			}
		}
	}
}

// replayRequest runs a request at the time that its early reply showed.
func (r *Recovery) replayRequest(s *sessions.Session, m *wire.Request) {
	if ino, done := s.Done.Find(m.Tid); done {
		r.Requests.AnswerCompleted(s, m, ino)
		return
	}
	defer func(now wire.Time) { r.Env.Wall = now }(r.Env.Wall)
	if m.Set&wire.SetCtime == 0 {
		r.Env.Wall = cmp.Or(m.Attr.Ctime, r.Env.Wall)
	}
	r.waitsFor = s
	r.Requests.Replay(s, m, func() {
		if r.waitsFor == s {
			r.waitsFor = nil
			r.Continue()
		}
	})
}

// replayFlush needs no cap: that was checked when the flush first arrived (FW), and the same message
// may have released it. Any later grant to another client depended on this flush, so none was sent.
func (r *Recovery) replayFlush(s *sessions.Session, m *wire.CapUpdate) {
	switch in := r.Cache.Inode(m.Ino); {
	case r.Caps.Flushed(s, m):
	case in == nil || in.IsStub() || in.Primary() == nil:
		r.Caps.RefuseFlush(s, m, "it is not here any more")
	case !r.Access.MayReplayFlush(s, in):
		r.Caps.RefuseFlush(s, m, "its key may not write to the file")
	default:
		r.Caps.Flush(s, in, m)
		if rec := in.Caps.Get(s.ID()); rec != nil && !rec.Issued.Has(caps.FileWr) {
			rec.Seq++ // the attributes sent at rejoin are outdated (Q-a)
			r.Caps.Send(s, in, rec, wire.CapGrantOp, rec.Issued&caps.FileShared)
		}
	}
}

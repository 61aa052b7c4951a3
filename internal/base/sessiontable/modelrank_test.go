package sessiontable

import "slices"

// The rank's side of the model. It follows mds/internal/sessions and mds/internal/recovery.

func (s *session) clocks() Clocks {
	return Clocks{Renewed: int64(s.renewed), Excused: int64(s.excused), TermEnd: int64(s.termEnd)}
}

func (s *session) mayCache() bool { return s.life.Caches != CachesNothing }

// silentFor reports whether the session has not been renewed for V + K and so many more ticks.
func (s *session) silentFor(more int64) bool { return int64(s.renewed)+modelTimes.Silence()+more <= 0 }

func (s *session) isExcused() bool { return int64(s.excused)+modelTimes.Revoke > 0 }

func (w *world) rankOn(i int, e RankEvent) (moved bool) {
	s := &w.sessions[i]
	before := s.life
	s.life, moved = w.ranks.Next(before, e)
	w.covered.ranks[before.State][e] = moved
	if s.life != before {
		w.enter(i)
	}
	return moved
}

func (w *world) enter(i int) {
	s := &w.sessions[i]
	switch w.rankRow(i).Entry {
	case NoAction, Forget:
	case Blocklist:
		s.wants = noRight
		w.send(i, msgEvicted)
	case Record:
		s.absence = max(s.absence, standing)
	case Release:
		if s.has.needsFence() {
			s.has = noRight
		}
		if s.has == noRight && s.life.Caches != CachesAnything {
			w.rankOn(i, OnEmptied)
		}
	case Void, Drop:
		s.has = noRight
		w.rankOn(i, OnEmptied)
	case Close:
		s.has = noRight
		s.wants = noRight
	}
}

// send sends a message to the instance of the session, if that has a link to this rank.
func (w *world) send(i int, m message) {
	if !w.sessions[i].previous {
		w.reply(i, m)
	}
}

func (w *world) reply(i int, m message) {
	if h := &w.hosts[i]; w.clientRow(i).Link && !h.deposed && !h.expects(m) {
		h.deliver(m)
	}
}

// held reports whether the next message to a host waits for the journal.
func (w *world) held(i int) bool { return w.hosts[i].inbox[0].renews() && w.unmarking(i) }

func (w *world) unmarking(i int) bool {
	s := &w.sessions[i]
	return s.markDurable && s.mayCache() && !w.hosts[i].deposed && !w.ackBeforeUnmark
}

// hears precedes each message of a session, and reports whether it is handled.
func (w *world) hears(i int) bool {
	if !w.rankRow(i).Hears {
		w.reply(i, msgEvicted)
		return false
	}
	leftAt := int64(w.sessions[i].renewed)
	for j := range w.sessions {
		if s := &w.sessions[j]; w.times.WasAway(-leftAt) && w.times.SharesOutage(int64(s.renewed), leftAt) {
			s.excused = 0
		}
	}
	return true
}

func (w *world) onOpen(i int) {
	s := &w.sessions[i]
	if s.previous || s.life.State == Closed {
		s.earlyOpen = true
		return
	}
	if s.blocklisted {
		w.reply(i, msgEvicted)
		return
	}
	if w.rankRow(i).Shown == ShownReconnect {
		w.rankOn(i, OnRejoin)
	}
	s.renewed = 0
	if w.rankOn(i, OnRenewal) {
		w.send(i, msgOpened)
	}
}

// retryOpen ends the host's previous session, and then begins a new one.
func (w *world) retryOpen(i int) {
	s := &w.sessions[i]
	w.rankOn(i, OnEviction)
	s.termEnd = 0
	w.rankOn(i, OnReturn)
	if s.life.State == Closed || s.life.State == Absent {
		*s = session{life: w.ranks.Start(Opening), excused: longAgo, absence: s.absence}
	}
}

func (w *world) onReconnect(i int) {
	s := &w.sessions[i]
	if w.rankRow(i).Shown != ShownReconnect || s.blocklisted {
		w.rankOn(i, OnEviction)
		w.reply(i, msgEvicted)
		return
	}
	s.has = w.hosts[i].holds
	s.renewed = 0
	s.termEnd = 0
	w.rankOn(i, OnDeclaration)
}

func (w *world) onDisconnect(i int) {
	w.sessions[i].earlyOpen = false
	w.rankOn(i, OnDisconnect)
}

func (w *world) onRenew(i int) {
	if !w.hears(i) {
		return
	}
	ack := msgAck
	if w.rankRow(i).Shown == ShownStale {
		ack = msgStaleAck
	}
	w.sessions[i].renewed = 0
	w.rankOn(i, OnRenewal)
	w.send(i, ack)
}

func (w *world) onRequest(i int, r right) {
	if w.hears(i) {
		w.sessions[i].wants = r
	}
}

func (w *world) onAnswer(i int) {
	if s := &w.sessions[i]; w.hears(i) {
		s.has = noRight
		s.revoking = false
	}
}

func (w *world) onClose(i int) {
	if w.hears(i) {
		w.rankOn(i, OnClose)
	}
}

// journalBehind reports whether an entry about the session is not durable yet.
func (w *world) journalBehind(i int) bool {
	s := &w.sessions[i]
	return w.ranks.Moves(s.life, OnDurable) || w.rankRow(i).Hears && s.markDurable == s.mayCache()
}

func (w *world) flush(i int) {
	s := &w.sessions[i]
	s.markDurable = !s.mayCache()
	switch shown := w.rankRow(i).Shown; {
	case !w.rankOn(i, OnDurable):
	case shown == ShownOpening:
		w.send(i, msgOpened)
	case shown == ShownClosing:
		w.send(i, msgClosed)
	}
}

func (w *world) fence(i int) {
	w.sessions[i].blocklisted = true
	w.hosts[i].lateWrites = false
	w.rankOn(i, OnFence)
}

func (w *world) failover() {
	w.failedOver = true
	w.recovering = true
	w.formerLease = int8(modelTimes.Grace)
	for i := range w.sessions {
		w.recover(i)
	}
}

// recover replaces a session by what the journal has of it.
func (w *world) recover(i int) {
	h, s, old := &w.hosts[i], &w.sessions[i], w.sessions[i]
	if first := slices.IndexFunc(h.inbox[:], message.renews); first >= 0 && w.unmarking(i) {
		clear(h.inbox[first:])
	}
	h.deposed = w.clientRow(i).Link
	s.earlyOpen = false
	switch old.life.State {
	case Opening:
		s.life = w.ranks.Start(Closed)
		return
	case Closed, Absent:
		return
	default:
	}
	serves := w.rankRow(i).Serves
	*s = session{life: w.ranks.Start(Reconnecting), excused: longAgo, markDurable: old.markDurable,
		blocklisted: old.blocklisted, previous: old.previous, absence: old.absence,
		deposedRenews:    serves && old.mayCache() && (!old.markDurable || w.ackBeforeUnmark),
		deposedDelegates: serves && old.has == lock}
	if s.markDurable {
		w.rankOn(i, OnMark)
		s.renewed = int8(-modelTimes.Silence())
	}
	if s.markDurable && s.mayCache() {
		w.fail("K5: the successor waits for the cache of session %d, which was marked as silent", i)
	}
	if s.mayCache() && !w.noInheritedTerm {
		s.termEnd = w.formerLease + term
	}
	if s.blocklisted {
		w.rankOn(i, OnEviction)
	}
}

func (w *world) mayActivate() bool {
	for i := range w.sessions {
		shown := w.rankRow(i).Shown
		if shown == ShownEvicting || shown == ShownReconnect && w.sessions[i].life.State != Declared {
			return false
		}
	}
	return w.recovering && w.formerLease < 0
}

func (w *world) activate() {
	w.recovering = false
	for i := range w.sessions {
		if w.rankOn(i, OnRejoin) {
			w.send(i, msgReconnected)
		}
	}
}

// settle does all that the rank does without waiting.
func (w *world) settle() {
	for before := (state{}); before != w.state; {
		before = w.state
		for i := range w.sessions {
			s := &w.sessions[i]
			if e, _ := w.ranks.Due(s.life, w.times, s.clocks(), 0); e != NoEvent {
				w.rankOn(i, e)
			}
		}
		for i := range w.sessions {
			if before != w.state || w.recovering {
				break // timers come first
			}
			if w.sessions[i].earlyOpen {
				w.retryOpen(i)
			}
			w.serve(i)
		}
	}
	for i := range w.sessions {
		w.checkWait(i)
	}
}

func (w *world) serve(i int) {
	s, other := &w.sessions[i], &w.sessions[1-i]
	switch {
	case s.wants == noRight || !w.rankRow(i).Serves || s.revoking:
	case w.hosts[i].claims != noRight && s.absence != standing:
		w.deny(i)
	case conflict(s.wants, other.has):
		w.revoke(1 - i)
	case s.wants == write && w.ranks.Quiets(other.life):
	case s.wants == lock || w.rankRow(i).Grants:
		w.grant(i)
	}
}

func (w *world) revoke(i int) {
	s := &w.sessions[i]
	if !s.revoking && w.rankRow(i).Serves {
		s.revoking = true
		w.send(i, msgRevoke)
	}
	switch {
	case s.has == read && !s.mayCache():
		s.has = noRight
	case s.has.needsFence() && w.rankOn(i, OnWanted) && (!s.silentFor(0) || s.isExcused()):
		w.fail("K6: session %d is evicted before it has had its time to return", i)
	}
}

func (w *world) deny(i int) {
	if !w.hosts[i].overtaken {
		w.fail("K3: host %d loses its work although nobody has come between", i)
	}
	w.sessions[i].wants = noRight
	w.send(i, msgDenial)
}

func (w *world) grant(i int) {
	h, s := &w.hosts[i], &w.sessions[i]
	rival, other := &w.hosts[1-i], &w.sessions[1-i]
	if rival.lateWrites || rival.holds.needsFence() && !other.blocklisted {
		w.fail("K1: host %d gets %v while the OSDs accept the other's writes", i, s.wants)
	}
	if h.claims != noRight && h.overtaken {
		w.fail("K3: host %d reclaims what another has had", i)
	}
	s.has = s.wants
	s.wants = noRight
	h.outdated = false
	h.overtaken = false
	if s.has.needsFence() {
		rival.outdated = true
		rival.overtaken = true
		if other.absence == standing {
			other.absence = broken
		}
	}
	if s.has == lock {
		s.termEnd = term
		h.grantTerm = term
	}
	w.send(i, msgGrant)
}

// checkWait demands that a dead host delays a request only by its fence.
func (w *world) checkWait(i int) {
	s, other := &w.sessions[i], &w.sessions[1-i]
	blocked := conflict(s.wants, other.has) || s.wants == write && w.ranks.Quiets(other.life)
	if !blocked || w.recovering || s.revoking || w.rankRow(1-i).Shown == ShownEvicting || other.isExcused() {
		return
	}
	if other.silentFor(modelTimes.Grace) || other.silentFor(0) && other.life.Caches != CachesAnything {
		w.fail("K6: host %d waits for a session that is %v after V + K of silence", i, other.life.State)
	}
}

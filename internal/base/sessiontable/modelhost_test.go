package sessiontable

// The client's side of the model. It follows client/internal/session and client/internal/recovery.

func (w *world) clientOn(i int, e ClientEvent) (moved bool) {
	h := &w.hosts[i]
	before := h.state
	h.state, moved = w.clients.Next(before, e)
	w.covered.clients[before][e] = moved
	return moved
}

func (w *world) link(i int) {
	h, known := &w.hosts[i], w.clientRow(i).Known
	if known && !w.clientRow(i).Caps.Allows(h.lease()) && h.holds == read {
		h.drop() // the previous holder may have taken it back
	}
	w.clientOn(i, OnLink)
	if known {
		h.termEnd = 0
		w.onReconnect(i)
	} else {
		h.ackUntil = validity
		w.onOpen(i)
	}
}

// unlink loses all messages that are on their way.
func (w *world) unlink(i int) {
	w.clientOn(i, OnUnlink)
	w.endLink(i)
}

func (w *world) endLink(i int) {
	h := &w.hosts[i]
	if !h.deposed {
		w.onDisconnect(i)
	}
	clear(h.inbox[:])
	h.asks = noRight
	h.renewing = false
	h.deposed = false
	h.ackUntil = 0
	h.grantTerm = 0
}

func (h *host) drop() {
	h.holds = noRight
	h.kernelUntil = 0
	h.termEnd = 0
}

// restart takes a new instance, once the kernel has forgotten its cache.
func (w *world) restart(i int) {
	h, s := &w.hosts[i], &w.sessions[i]
	w.endLink(i)
	w.clientOn(i, OnRestart)
	if h.holds.needsFence() {
		h.claims = h.holds
		h.lateWrites = !s.blocklisted
	}
	h.drop()
	h.validUntil = 0
	s.previous = true
}

func (w *world) renew(i int) {
	h := &w.hosts[i]
	h.renewing = true
	h.ackUntil = validity
	switch {
	case !h.deposed:
		w.onRenew(i)
	case w.sessions[i].deposedRenews:
		h.deliver(msgAck)
	}
}

func (w *world) ask(i int, r right) {
	h := &w.hosts[i]
	h.asks = r
	switch {
	case !h.deposed:
		w.onRequest(i, r)
	case w.sessions[i].deposedDelegates && r == lock && h.holds == lock && !h.expects(msgRevoke):
		h.grantTerm = term
		h.deliver(msgGrant)
	}
}

func (w *world) unmount(i int) {
	w.hosts[i].unmounted = true
	w.onClose(i)
}

func (w *world) receive(i int) {
	h := &w.hosts[i]
	m := h.inbox[0]
	copy(h.inbox[:], h.inbox[1:])
	h.inbox[len(h.inbox)-1] = noMessage
	switch m {
	case msgOpened:
		w.clientOn(i, OnOpened)
		h.extend()
	case msgReconnected:
		w.clientOn(i, OnReconnected)
	case msgAck, msgStaleAck:
		if m == msgStaleAck && h.holds == read {
			h.drop()
		}
		h.extend()
	case msgGrant:
		w.takeGrant(i)
	case msgDenial:
		h.asks = noRight
		h.claims = noRight
	case msgRevoke:
		h.drop()
		if !h.deposed {
			w.onAnswer(i)
		}
	case msgEvicted:
		w.clientOn(i, OnEvicted)
	default:
		w.clientOn(i, OnClosed)
	}
}

func (h *host) extend() {
	h.validUntil = max(h.validUntil, h.ackUntil)
	h.ackUntil = 0
	h.renewing = false
}

func (w *world) takeGrant(i int) {
	h := &w.hosts[i]
	if h.claims != noRight && !h.deposed && w.rankRow(i).Hears {
		w.sessions[i].absence = noAbsence // its next renewal says so
	}
	h.holds = h.asks
	h.termEnd = h.grantTerm
	h.asks = noRight
	h.claims = noRight
	h.grantTerm = 0
}

package sessiontable

import (
	"fmt"
	"slices"
)

// The model has one file, two hosts, their sessions at one rank, its journal, the monitors' blocklist and
// one failover. States, rights and deadlines come from the tables. Time passes in ticks, and all moments
// count from now.
//
// A message of the rank may take any time, and is lost with its link. One of a client arrives at once
// or never: a delay would only leave that client fewer rights than the rank assumes. Clocks do not drift.
var modelTimes = Times{Validity: 3, Revoke: 2, Grace: 1}

const (
	validity = 3
	term     = 2
	longAgo  = -5 // only 20 V lies beyond
)

type right uint8

const (
	noRight right = iota
	read          // a cap that lets a host cache
	write         // a cap that lets it write to the OSDs
	lock          // an exclusive file lock with a delegation; its holder writes too
)

func (r right) String() string { return [...]string{"nothing", "read", "write", "lock"}[r] }

func (r right) needsFence() bool { return r >= write }

func conflict(a, b right) bool { return a != noRight && b != noRight && max(a, b) > read }

type message uint8

const (
	noMessage message = iota
	msgOpened
	msgReconnected
	msgAck
	msgStaleAck
	msgGrant
	msgDenial
	msgRevoke
	msgEvicted
	msgClosed
)

func (m message) renews() bool { return m == msgOpened || m == msgAck || m == msgStaleAck }

// host is a client with its kernel.
type host struct {
	state               ClientState
	holds, asks, claims right
	validUntil, termEnd int8
	kernelUntil         int8 // its kernel may show the file until then
	renewing            bool
	ackUntil, grantTerm int8 // what the answers on their way will bring
	inbox               [5]message
	deposed             bool // its link is to the rank's previous holder
	unmounted           bool
	cutOff              bool // it does nothing

	// These only serve the checks.
	outdated   bool // the other host has got the right to change what this one caches
	overtaken  bool // the other host has got the write cap or lock that this one holds or claims
	lateWrites bool // writes of its previous instance may still reach an OSD
}

type absence uint8

const (
	noAbsence absence = iota
	standing
	broken // another client has come between
)

// session is what the rank, its journal and the monitors know of a host.
type session struct {
	life                      Rank
	has, wants                right
	revoking                  bool
	renewed, excused, termEnd int8
	markDurable               bool
	blocklisted               bool
	previous                  bool // the host has taken a new instance
	earlyOpen                 bool // that has asked for a session
	absence                   absence
	deposedRenews             bool // the previous holder can acknowledge renewals without its journal
	deposedDelegates          bool
}

// state is all that distinguishes two moments of a world.
type state struct {
	hosts       [2]host
	sessions    [2]session
	failedOver  bool
	recovering  bool
	formerLease int8 // the last tick in which the previous holder may answer; -1: that is over
}

// rules are the tables, and the rules of the rank that are not in them.
type rules struct {
	ranks   *RankTable
	clients *ClientTable
	times   Times

	ackBeforeUnmark bool
	noInheritedTerm bool
}

// coverage notes the moves that were made, as "state on event".
type coverage struct {
	ranks   [Closed + 1][OnClose + 1]bool
	clients [ClientRefused + 1][OnRestart + 1]bool
}

// world applies steps to a state.
type world struct {
	state
	*rules
	covered *coverage
	err     error
}

func (w *world) fail(format string, args ...any) {
	if w.err == nil {
		w.err = fmt.Errorf(format, args...)
	}
}

func (w *world) start() {
	w.formerLease = -1
	for i := range w.sessions {
		w.sessions[i].life = w.ranks.Start(Closed)
	}
}

func (w *world) rankRow(i int) *RankRow     { return w.ranks.Row(w.sessions[i].life) }
func (w *world) clientRow(i int) *ClientRow { return w.clients.Row(w.hosts[i].state) }

func (h *host) lease() Lease {
	return Lease{ValidUntil: int64(h.validUntil), TermEnd: int64(h.termEnd), Reclaiming: h.claims != noRight}
}

func (h *host) expects(m message) bool { return slices.Contains(h.inbox[:], m) }

// mayHold returns what the host holds, or will once its messages have arrived.
func (h *host) mayHold() right {
	if h.expects(msgGrant) {
		return h.asks
	}
	return h.holds
}

func (h *host) deliver(m message) { h.inbox[slices.Index(h.inbox[:], noMessage)] = m }

func (w *world) tick() {
	pass := func(moment *int8, floor int8) { *moment = max(*moment-1, floor) }
	pass(&w.formerLease, -1)
	for i := range w.hosts {
		h, s := &w.hosts[i], &w.sessions[i]
		for _, deadline := range []*int8{&h.validUntil, &h.termEnd, &h.kernelUntil, &h.ackUntil, &h.grantTerm, &s.termEnd} {
			pass(deadline, 0)
		}
		pass(&s.renewed, longAgo)
		pass(&s.excused, longAgo)
	}
}

// check states what must hold at every moment.
func (w *world) check(i int) {
	h, s, row := &w.hosts[i], &w.sessions[i], w.rankRow(i)
	if h.holds == read && w.clientRow(i).Caps.Allows(h.lease()) {
		h.kernelUntil = int8(modelTimes.Kernel()) + 1
	}
	switch {
	case h.outdated && h.kernelUntil > 0:
		w.fail("K2: host %d shows what another has changed", i)
	case h.overtaken && h.holds == lock && w.clientRow(i).Grants.Allows(h.lease()):
		w.fail("K4: host %d grants locks that another holds", i)
	case s.has.needsFence() && !row.Writes:
		w.fail("K1: session %d is %v and keeps its %v", i, s.life.State, s.has)
	case row.Reclaims && max(h.holds, h.claims).needsFence() && s.absence == noAbsence:
		w.fail("K3: session %d is %v without a record of its claims", i, s.life.State)
	}
}

// normalize resets what can no longer matter, so that equal states are found equal.
func (w *world) normalize(i int) {
	h, s := &w.hosts[i], &w.sessions[i]
	h.outdated = h.outdated && h.mayHold() == read
	if !max(h.mayHold(), h.claims).needsFence() {
		h.overtaken = false
		s.absence = noAbsence
	}
	if !w.rankRow(i).Serves || w.times.Deadline(OnGrace, s.life, s.clocks()) <= max(0, int64(s.renewed)+w.times.Silence()) {
		s.excused = longAgo
	}
	if s.life.State == Closed || s.life.State == Absent {
		*s = session{life: s.life, blocklisted: s.blocklisted, previous: s.previous, earlyOpen: s.earlyOpen, absence: s.absence,
			renewed: longAgo, excused: longAgo}
	}
	if !w.rankRow(i).Hears && !s.mayCache() && s.has != read {
		s.renewed = longAgo
	}
	if !w.rankRow(i).Hears {
		s.revoking = false
	}
	if !w.clientRow(i).Link { // it reads no more messages
		clear(h.inbox[:])
		h.ackUntil = 0
		h.grantTerm = 0
	}
	if !h.deposed || w.formerLease < 0 {
		s.deposedRenews = false
		s.deposedDelegates = false
	}
}

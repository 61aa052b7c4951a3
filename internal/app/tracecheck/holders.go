package tracecheck

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
)

// holder is what the messages prove about one client's cap.
type holder struct {
	client    string
	held      caps.Bits // it was told that it has these, and has not given them up
	told      caps.Bits // by the last message
	pending   caps.Bits // told, less what it has given up since
	seq       uint32    // of the last message
	revokeSeq uint32
	line      int // where held last grew
}

func (h *holder) tell(l *line) {
	if !h.held.Has(l.bits) {
		h.line = l.number
	}
	h.held, h.told, h.pending, h.seq = h.held|l.bits, l.bits, l.bits, l.CapSeq
	if l.Kind == "revoke" {
		h.revokeSeq = l.CapSeq
	}
}

// answer applies an update (Q-b). One that crossed a message cannot give up what that message
// carries, and one from before the last revoke does not count.
func (h *holder) answer(l *line) {
	switch {
	case l.CapSeq >= h.seq:
		h.keep(l.bits)
	case l.CapSeq >= h.revokeSeq:
		h.held &= l.bits | h.pending
	}
}

func (h *holder) keep(bits caps.Bits) { h.held, h.pending = h.held&bits, h.pending&bits }

// holders are the clients of one inode.
type holders []*holder

func (hs holders) find(client string) *holder {
	if i := slices.IndexFunc(hs, func(h *holder) bool { return h.client == client }); i >= 0 {
		return hs[i]
	}
	return nil
}

// beyond returns the client that holds more than s allows, or the two that each hold what s allows
// only one. It returns nothing if s allows all that is held.
func (hs holders) beyond(t *lockType, s *state) holders {
	var one *holder
	for _, h := range hs {
		switch held := h.held & t.group; {
		case s.all.Has(held):
		case !s.one.Has(held):
			return holders{h}
		case one != nil:
			return holders{one, h}
		default:
			one = h
		}
	}
	return nil
}

// conflict returns a client whose caps no state allows beside those of h, or nil.
func (hs holders) conflict(t *lockType, h *holder) *holder {
	for _, other := range hs {
		pair := holders{h, other}
		if other != h && !slices.ContainsFunc(t.states, func(s *state) bool { return pair.beyond(t, s) == nil }) {
			return other
		}
	}
	return nil
}

// describe says what the holders hold of t's caps.
func (hs holders) describe(t *lockType) (text string) {
	for i, h := range hs {
		if i > 0 {
			text += " and "
		}
		text += fmt.Sprintf("%s holds %v (since line %d)", h.client, h.held&t.group, h.line)
	}
	return text
}

// allows describes the caps of a state.
func (s *state) allows() string {
	switch {
	case s.one == 0:
		return s.name + " allows no caps"
	case s.all == s.one:
		return fmt.Sprintf("%s allows %v", s.name, s.all)
	case s.all == 0:
		return fmt.Sprintf("%s allows %v to one client and nothing to others", s.name, s.one)
	}
	return fmt.Sprintf("%s allows %v to one client and %v to others", s.name, s.one, s.all)
}

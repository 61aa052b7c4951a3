package request

import (
	"sync/atomic"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/wire"
)

// holds are the answered changes whose locks a rank keeps until it gets ChangeApplied. A thread has at
// most one, because its next request ends it.
type holds struct {
	count    atomic.Int32 // of byThread, which is usually empty
	mu       lock.Leaf
	byThread map[uint32]*Call
}

// BeginHold records a call whose reply has Held. EndHold must follow.
func (s *Sender) BeginHold(thread uint32, cl *Call) {
	h := &s.holds
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.byThread == nil {
		h.byThread = map[uint32]*Call{}
	}
	h.byThread[thread] = cl
	h.count.Store(int32(len(h.byThread)))
}

// Holds reports whether the hold of a call has yet to be ended. It needs no lock.
func (s *Sender) Holds(thread uint32, cl *Call) bool {
	s.holds.mu.Lock()
	defer s.holds.mu.Unlock()
	return s.holds.byThread[thread] == cl
}

// EndHold tells the rank that a thread has applied the reply to cl, unless that was done. A nil cl stands
// for any call.
func (s *Sender) EndHold(thread uint32, cl *Call) {
	if cl = s.holds.take(thread, cl); cl != nil && cl.Session.IsOpen() && cl.Session.Understands(wire.TChangeApplied) {
		cl.Session.Send(&wire.ChangeApplied{Tid: cl.Reply.Tid})
	}
}

func (h *holds) take(thread uint32, only *Call) *Call {
	if h.count.Load() == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	cl := h.byThread[thread]
	if only != nil && cl != only {
		return nil
	}
	delete(h.byThread, thread)
	h.count.Store(int32(len(h.byThread)))
	return cl
}

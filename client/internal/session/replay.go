package session

import (
	"cmp"
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// Everything in this file needs an exclusive operation.

// Reads returns the unanswered requests that change nothing, oldest first.
func (s *Session) Reads() []*Call {
	return slices.SortedFunc(maps.Values(s.reads), func(a, b *Call) int { return cmp.Compare(a.Req.Tid, b.Req.Tid) })
}

// Read returns one of those, or nil.
func (s *Session) Read(tid wire.Tid) *Call { return s.reads[tid] }

// Kept returns the requests and flushes that are not durable, by tid.
func (s *Session) Kept() []*Entry {
	return slices.DeleteFunc(slices.Clone(s.kept), func(e *Entry) bool { return e.dropped })
}

// inTurn returns them in the order in which they took effect.
func (s *Session) inTurn() []*Entry {
	kept := s.Kept()
	slices.SortStableFunc(kept, func(a, b *Entry) int { return cmp.Compare(a.turn, b.turn) })
	return kept
}

// TakeBack removes an unanswered request and returns it, or nil.
func (s *Session) TakeBack(tid wire.Tid) *Call {
	if e := s.find(tid); e != nil && !e.Early {
		s.drop(e)
		return e.Call
	}
	cl := s.reads[tid]
	delete(s.reads, tid)
	return cl
}

// TakeAll removes and returns everything that is in flight, the changes in the order of a replay.
func (s *Session) TakeAll() (kept []*Entry, reads []*Call) {
	kept, reads = s.inTurn(), s.Reads()
	s.drop(kept...)
	clear(s.reads)
	return kept, reads
}

// resend sends what has no reply, with the flushes that found no open session. The order matters: an
// unlock must not overtake the lock that came after it.
func (s *Session) resend(o *op.Op, flags wire.ReqFlags) {
	for _, e := range s.Kept() {
		if e.Call != nil && !e.Early {
			e.Call.Req.Oldest = s.oldest()
			s.resendRequest(e.Call.Req, flags|e.Call.Req.Flags&KeptFlags)
		} else if e.unsent {
			s.resendFlush(e)
		}
	}
	for _, cl := range s.Reads() {
		switch r, declared := cl.Req, cl.declared && flags == wire.ReqRetry; {
		case cl.Cancelled && declared:
			cl.CancelLock()
		case cl.Cancelled: // this rank has not heard of it
			s.onReply(o, &wire.Reply{Tid: r.Tid, Errno: uint32(syscall.EINTR)})
		case !declared:
			r.WaitedUs = cl.WaitedUs(s.env.Now())
			s.resendRequest(r, flags|r.Flags&KeptFlags)
		}
	}
}

// replay sends what is not durable in the order in which it took effect. A request that had to wait
// was answered after later ones, and may depend on them.
func (s *Session) replay(o *op.Op) {
	for _, e := range s.inTurn() {
		if e.Flush != nil {
			e.Flush.Replay = true
			s.resendFlush(e)
		} else if r := e.Call.Req; e.Early {
			r.Release, r.Oldest = nil, s.oldest()
			if t := e.Call.Reply.Target; t != nil && r.Set&wire.SetCtime == 0 {
				r.Attr.Ctime = t.Attr.Ctime
			}
			s.resendRequest(r, wire.ReqReplay)
			e.Call.Owner.Replayed(o)
		}
	}
}

func (s *Session) resendRequest(r *wire.Request, flags wire.ReqFlags) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r.Flags = flags
	s.enqueueRequest(r, true)
}

func (s *Session) resendFlush(e *Entry) {
	e.unsent, e.Flush.Oldest = false, s.oldest()
	s.set.Cache.Resending(e.Flush)
	s.Send(new(*e.Flush))
}

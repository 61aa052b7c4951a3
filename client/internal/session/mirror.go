package session

import (
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// A mount that outlives its process mirrors its asynchronous requests in the mount's state until they are
// durable. It mirrors its flushes too, since a later request may rely on one: a rename that replaces a
// file follows the flush with the new file's data.

// mirror stores the message of an entry that has its tid. It needs mu.
func (s *Session) mirror(e *Entry, m wire.Message) {
	if !s.env.State.KeepsMessages() {
		return
	}
	kept := mountstate.Message{Rank: s.Rank, Tid: e.Tid, Body: m}
	if e.Call != nil {
		by, _ := e.Call.Owner.Author()
		kept.By = mountstate.Program(by)
	}
	saved, err := s.env.State.Messages.Add(kept)
	must.Holdf(err == nil, "encode a %v: %v", m.WireType(), err)
	e.saved = saved
}

// unmirror needs mu, so that no message can let the rank forget a tid that a successor would repeat.
func (s *Session) unmirror(e *Entry) {
	if e.saved != nil {
		s.env.State.Messages.Remove(e.saved)
		e.saved = nil
	}
}

// SendInherited sends a message of the mount's previous process. The rank applies it unless it has done so.
func (s *Session) SendInherited(m mountstate.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch body := m.Body.(type) {
	case *wire.Request:
		again := *body
		again.Flags |= wire.ReqRetry
		s.enqueue(m.Tid, &again, false)
	case *wire.CapUpdate:
		again := *body
		again.Inherited = true
		s.enqueue(0, &again, false)
	}
}

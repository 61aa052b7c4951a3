package takeover

import (
	"fmt"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

var errNotConfirmed = fmt.Errorf("%w: %w, and the rank does not confirm the change", syscall.EIO, errCrashed)

// sendInherited sends the messages that the predecessor has left for a rank, and returns the tids of the
// requests among them. They precede SessionResume, so the rank still has the delegations and caps under
// which they were made.
func (r *Resumption) sendInherited(s *session.Session) (requests []wire.Tid) {
	for _, m := range r.inherited {
		if m.Rank != s.Rank {
			continue
		}
		if s.Speaks(wire.Level6) { // an older rank has got them by a replay, or not at all
			s.SendInherited(m)
		}
		if m.Body.WireType() == wire.TRequest {
			requests = append(requests, m.Tid)
		}
	}
	return requests
}

// settleInherited reports each inherited request that no rank confirms as lost, and keeps its program from
// destroying older files, as after an eviction. reportLosses covers the flushes. It forgets all messages.
func (r *Resumption) settleInherited(o *op.Op) error {
	type requestID struct {
		rank wire.Rank
		tid  wire.Tid
	}
	applied := map[requestID]bool{}
	for _, s := range r.Sessions.All() {
		if rank := r.of(s); rank.known() {
			for _, a := range rank.reply.Applied {
				applied[requestID{s.Rank, a.Tid}] = true
			}
		}
	}
	var processes author.Processes
	now := r.Env.Wall()
	for _, m := range r.inherited {
		if req, ok := m.Body.(*wire.Request); ok && !applied[requestID{m.Rank, m.Tid}] {
			r.Lost(o, req, errNotConfirmed)
			r.Env.Stops.Add(&processes, author.Author(m.By), 0, now)
		}
	}
	r.inherited = nil
	return r.state.Messages.Clear()
}

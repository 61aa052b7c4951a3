package takeover

import (
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// requestID names a request or a flush.
type requestID struct {
	rank wire.Rank
	tid  wire.Tid
}

// sendInherited sends the messages that the predecessor has left for a rank, and returns the tids of all
// requests and flushes that the rank has to confirm. The messages precede SessionResume, so the rank still
// has the delegations and caps under which they were made.
func (r *Resumption) sendInherited(s *session.Session) (requests []wire.Tid) {
	for _, m := range r.inherited {
		if m.Rank != s.Rank {
			continue
		}
		// An older rank has got them by a replay, or not at all.
		if s.Speaks(wire.Level6) {
			s.SendInherited(m)
		}
		requests = append(requests, m.Tid)
	}
	for _, x := range r.state.Unconfirmed.All() {
		if x.Rank == s.Rank && x.Tid != 0 {
			requests = append(requests, x.Tid)
		}
	}
	return requests
}

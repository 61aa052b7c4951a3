package session

import (
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

// Check states the invariants of what is in flight. It needs an exclusive operation.
func (s *Session) Check(r *invariant.Report) {
	var tid wire.Tid
	var flushTurn uint64
	async := 0
	for _, e := range s.Kept() {
		r.Hold(tid < e.Tid && e.Tid <= s.lastTid, "requests and flushes are kept in the order of their tids")
		tid = e.Tid
		if e.Flush != nil {
			r.Hold(flushTurn < e.turn, "flushes are replayed in the order in which they were made")
			r.If(e.unsent, !s.IsOpen(), "an open session has sent all flushes")
			flushTurn = e.turn
		} else if e.Call.Async {
			async++
		}
	}
	r.Hold(len(s.kept) == 0 || !s.kept[0].dropped, "the oldest tid is not durable")
	r.Hold(async == s.async, "a session counts its asynchronous requests")
}

package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// sessionState is where a session is in its life (4.7).
type sessionState uint8

const (
	sessOpening   sessionState = iota // SessionOpened waits for its entry
	sessOpen                          //
	sessStale                         // no renewal for V(1+ε)
	sessEvicting                      // being fenced; nothing it says counts
	sessClosing                       // SessionClosed waits for its entry
	sessReconnect                     // after replay: known from the journal, not heard of yet
	sessDead                          // gone; a stale pointer may still name it
)

// session is one client. The first block is durable (entry.go), the second is about output
// and requests, the third about liveness and caps.
type session struct {
	key      SessionKey
	seq      uint64 // order of opening: the deterministic order of sessions everywhere
	instance wire.Instance
	host     string
	done     sessions.Completed

	output.Outbox
	parked []*request            // in no order that means something
	queued map[wire.Tid]*request // of those, who stand in the queue of a file lock

	state  sessionState
	caps   caps.List
	live   sessionLive  // F2
	replay []replayItem // resent during reconnect, run in clientreplay

	policy *confine.Policy // nil: its key is unrestricted
}

// replayItem is a request or a flush of clientreplay.
type replayItem struct {
	tid   wire.Tid
	req   *wire.Request
	flush *wire.CapUpdate
}

// oldestUnfinished reports whether the client cannot acknowledge its oldest request yet.
func (s *session) oldestUnfinished() bool {
	return s.Queued() > 0 ||
		slices.ContainsFunc(s.parked, func(q *request) bool { return q.Tid <= s.done.Oldest() }) ||
		s.UnsafeUpTo(s.done.Oldest())
}

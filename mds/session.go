package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func live(s *sessions.Session) *sessionLive {
	if s.Live == nil {
		s.Live = &sessionLive{}
	}
	return s.Live.(*sessionLive)
}

// RequestTid implements sessions.Request.
func (q *request) RequestTid() wire.Tid { return q.Tid }

// parkedOf lists the parked requests of s.
func parkedOf(s *sessions.Session) (list []*request) {
	for _, q := range s.Parked {
		list = append(list, q.(*request))
	}
	return list
}

package mds

import "github.com/capstan-fs/capstan/mds/internal/sessions"

func live(s *sessions.Session) *sessionLive {
	if s.Live == nil {
		s.Live = &sessionLive{}
	}
	return s.Live.(*sessionLive)
}

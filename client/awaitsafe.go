package client

import "github.com/capstan-fs/capstan/wire"

// hurryJournal tells the rank that somebody waits for the session's updates to become durable, so
// that it stops gathering them for a larger write. Without it they are durable some 20 ms later.
func (s *session) hurryJournal() {
	if s.hurried == s.turns || s.state != sessOpen || s.unsafeTid() == 0 {
		return
	}
	if net, ok := s.link.(netLink); ok && net.c.Level() >= wire.TAwaitingSafe.Level() {
		s.hurried = s.turns
		s.send(0, &wire.AwaitingSafe{})
	}
}

package client

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/msgr"
)

// endOnMismatch closes the client if err says that it and the rank cannot read each other's
// messages. Reconnecting would resend the same message forever while every caller waits.
func (s *session) endOnMismatch(err error) {
	if !errors.Is(err, msgr.ErrFeatures) {
		return
	}
	c := s.c
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.mismatch != nil {
		return
	}
	s.mismatch = fmt.Errorf("rank %d: %w", s.num, err)
	c.log.Error().Err(s.mismatch).Msg("the mount stops serving: mount again with a compatible release")
	c.closing = true
	s.sess.wake()
	go c.abandon() // it waits for the goroutine that called us
}

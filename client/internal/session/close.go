package session

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/client/internal/op"
)

// unclosed reports whether the rank may still count on the session.
func (s *Session) unclosed() bool {
	return s.Known() && !s.row().Restarts && s.Mismatch == nil && s.set.Denial == nil
}

func (s *Session) needsLink() bool { return !s.set.Closing || s.unclosed() }

// AwaitClosed waits until the rank has confirmed the close. A session that is left behind in a failover
// pauses all changes at the new rank until its cache would have expired. So a lost link gets one
// renewal period to return, and only then is the session given up.
func (s *Session) AwaitClosed(ctx context.Context, o *op.Op) (err error) {
	var patience <-chan time.Time
	for gaveUp := false; err == nil && !gaveUp && s.unclosed(); {
		if s.IsOpen() {
			patience = nil
		} else if patience == nil {
			patience = time.After(time.Duration(s.Validity / 3))
		}
		changed, open := s.Changed.Next(), s.IsOpen()
		o.Unlocked(func() {
			select {
			case <-changed:
			case <-patience:
				gaveUp = true
			case <-ctx.Done():
				gaveUp = true
				if open {
					err = ctx.Err()
				}
			}
		})
	}
	return err
}

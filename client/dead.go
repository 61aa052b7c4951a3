package client

import (
	"context"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// EndSessions frees the caps and locks of a mount whose process has died and has no successor. It
// resumes each session, which fences the dead process, and closes it. The kernel's attributes must
// have been invalidated.
func EndSessions(ctx context.Context, cfg Config, state *mountstate.State) error {
	r := Resume(cfg, state)
	c := r.c
	defer c.abandon()
	if err := r.Connect(ctx, nil); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.unlockFlush()
	c.closing = true
	r.reportLosses(false)
	open := slices.DeleteFunc(slices.Clone(c.sessions), func(s *session) bool { return !r.of(s).known() })
	for _, s := range open {
		s.send(0, &wire.SessionClose{})
	}
	closed := func(m wire.Message) bool { return m.WireType() == wire.TSessionClosed }
	for _, s := range open {
		for r.of(s).known() && !slices.ContainsFunc(r.of(s).held, closed) {
			if err := c.await(&Caller{Cancel: ctx.Done()}, s.sess.wait()); err != nil {
				return err
			}
		}
	}
	return nil
}

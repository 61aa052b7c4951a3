package client

import (
	"context"
	"slices"
	"time"
)

// FlushStall is how long write-back may stand still before an unmount stops waiting for it.
const FlushStall = 20 * time.Second

// WhileFlushing returns a context that outlasts ctx for as long as write-back makes progress. A
// fixed limit would lose data on a slow link.
func (c *Client) WhileFlushing(ctx context.Context) (context.Context, context.CancelFunc) {
	longer, cancel := context.WithCancel(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		defer cancel()
		for longer.Err() == nil && c.flushProgresses() {
			time.Sleep(100 * time.Millisecond)
		}
	})
	return longer, func() { stop(); cancel() }
}

// Durable reports whether all changes are durable, apart from access times.
func (c *Client) Durable() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.wb.bufs) > 0 || slices.ContainsFunc(c.sessions, func(s *session) bool { return s.unsafeTid() != 0 }) {
		return false
	}
	for in := range c.dirty {
		if in.dirty {
			return false
		}
	}
	return true
}

func (c *Client) flushProgresses() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wb.storedAt != 0 && c.now()-c.wb.storedAt < int64(FlushStall)
}

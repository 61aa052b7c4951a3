package client

import (
	"context"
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

func (c *Client) flushProgresses() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.wb.storedAt != 0 && c.now()-c.wb.storedAt < int64(FlushStall)
}

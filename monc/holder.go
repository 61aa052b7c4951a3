package monc

import "context"

// WhileRankAt returns a context that ends once the FSMap has no rank at addr. A dial to a silent
// host would otherwise outlast the failover.
func (c *Client) WhileRankAt(ctx context.Context, addr string) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		for ctx.Err() == nil {
			c.maps.waitMu.Lock()
			changed := c.maps.changed
			c.maps.waitMu.Unlock()
			if !c.hasRankAt(addr) {
				return
			}
			select {
			case <-changed:
			case <-ctx.Done():
			}
		}
	}()
	return ctx, cancel
}

func (c *Client) hasRankAt(addr string) bool {
	for _, in := range c.FSMap().Ranks {
		if in.Daemon.Addr == addr {
			return true
		}
	}
	return false
}

package monc

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	doubtAfter = 500 * time.Millisecond // without an answer to a ping
	seekEvery  = 200 * time.Millisecond
)

// seekLeader asks the other monitors whether one of them leads, for as long as the monitor at
// current is silent. That connection stays meanwhile, since the monitor may only be slow. It
// returns the new leader's address, or "".
func (c *Client) seekLeader(ctx context.Context, current string) string {
	for c.heard.Load() > 0 {
		for _, addr := range c.addrs() {
			if addr != current && c.leads(ctx, addr) {
				return addr
			}
		}
		select {
		case <-ctx.Done():
			return ""
		case <-time.After(seekEvery):
		}
	}
	return ""
}

func (c *Client) leads(ctx context.Context, addr string) bool {
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	caller, err := msgr.DialCaller(ctx, c.cfg.Net, addr, c.cfg.Self, nil)
	if err != nil {
		return false
	}
	defer caller.Close()
	reply, _, err := caller.Call(ctx, c.subscription())
	_, serves := reply.(*wire.MonMaps)
	return err == nil && serves
}

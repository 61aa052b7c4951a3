package monc

import (
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/msgr"
)

// failOnMismatch ends the call if err says that sending it again would not help.
func (cl *call) failOnMismatch(err error) {
	if errors.Is(err, msgr.ErrFeatures) {
		offer(cl.failed, err)
	}
}

// reportMismatch fails Dial and the pending calls if the monitor at addr is incompatible. A
// running client keeps reconnecting, since the monitor may be replaced.
func (c *Client) reportMismatch(addr string, err error) {
	if !errors.Is(err, msgr.ErrFeatures) {
		return
	}
	err = fmt.Errorf("monitor at %s: %w", addr, err)
	if c.OSDMap() != nil { // else Dial reports it
		c.cfg.Log.Error().Err(err).Msg("incompatible peer")
	}
	offer(c.mismatch, err)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, cl := range c.pending {
		offer(cl.failed, err)
	}
}

func offer(ch chan<- error, err error) {
	select {
	case ch <- err:
	default:
	}
}

package client

import "syscall"

// errDenied is what every call returns after the cluster has revoked the client's key.
const errDenied = syscall.EACCES

// denial records that the cluster will never admit this client again.
type denial struct {
	done  chan struct{}
	cause error // set under Client.mu, before done is closed
}

// deny drops all that the client holds, as an eviction does, and fails every wait.
func (c *Client) deny(cause error) {
	c.mu.Lock()
	defer c.unlockFlush()
	if c.denial.cause != nil {
		return
	}
	c.log.Error().Err(cause).Msg("the cluster refuses this mount: unmount it and mount with a valid key")
	c.denial.cause = cause
	close(c.denial.done)
	c.startAnew(false)
}

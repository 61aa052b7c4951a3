package client

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxPacedCopy = 1 << 20               // bytes of one CopyRange under a limit
	stuckRevoke  = 10 * time.Millisecond // a revoke of this age may be waiting for a paced call
)

func newPacer(c *Client) *pace.Pacer {
	p := &pace.Pacer{Env: c.env, Key: c.cfg.Identity, Revoking: func() bool {
		for _, since := range c.caps.Revokes() {
			if time.Since(since) >= stuckRevoke {
				return true
			}
		}
		return false
	}}
	if cluster, ok := c.cfg.Cluster.(*netCluster); ok {
		p.Monitors = cluster.cfg.Maps
	}
	if c.cfg.Identity == nil && c.cfg.Volume != "" {
		p.Join(wire.VolumeSubject(c.cfg.Volume))
	}
	p.SetRoot("/")
	return p
}

// SetRootPath repeats the path that the predecessor gave to SetRoot, which selects the rate limit.
func (r *Resumption) SetRootPath(path string) { r.c.pacer.SetRoot(path) }

// paced is named for a call that waits for the limit on metadata operations.
func paced[T any](c *Client, k *Caller, ino wire.Ino, f func(*op.Op, *inode.Inode) (T, error)) (none T, _ error) {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return none, err
	}
	return named(c, k, ino, f)
}

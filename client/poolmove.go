package client

import (
	"context"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/poolcopy"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// PoolMove says which file MoveToPool moves.
type PoolMove = poolcopy.Options

var errMoveEvicted = errors.New("this client was evicted during the move")

// MoveToPool moves the data of a file that the caller has looked up. Package poolmove lists the errors by
// which the rank refuses; EBUSY and EINPROGRESS may pass. An older rank answers ENOSYS.
func (c *Client) MoveToPool(ctx context.Context, options PoolMove) error {
	var link poolcopy.Link
	err := c.do(&Caller{Cancel: ctx.Done()}, options.Ino, func(_ *op.Op, in *inode.Inode) error {
		if in.Layout.Pool == options.Pool {
			return syscall.EEXIST
		}
		if options.From != 0 && in.Layout.Pool != options.From {
			return syscall.EDOM
		}
		link = poolcopy.Link{Owner: c.sessions.Instance, OSDs: c.snaps.OSDs, Validity: time.Duration(in.At.Validity),
			Leftovers: in.TruncSeq > 0 && c.poolHadLoss(options.Pool)}
		return nil
	})
	switch {
	case err != nil:
		return err
	case link.OSDs == nil:
		return syscall.EOPNOTSUPP
	}
	ask := func(ctx context.Context, payload []byte) ([]byte, error) {
		return paced(c, &Caller{Cancel: ctx.Done()}, options.Ino, func(o *op.Op, in *inode.Inode) ([]byte, error) {
			reply, err := c.requests.Ask(o, &wire.Request{Op: wire.OpPoolMove, Ino: in.Ino, Xval: payload})
			if err != nil {
				return nil, err
			}
			return reply.Value, nil
		})
	}
	err = poolcopy.New(options, link, ask).Run(ctx)
	if err != nil && c.Instance() != link.Owner {
		return errMoveEvicted
	}
	return err
}

// poolHadLoss reports whether a PG of a pool has ever been given up or revived.
func (c *Client) poolHadLoss(pool uint32) bool {
	cluster, isReal := c.cfg.Cluster.(*netCluster)
	isInPool := func(l clustermap.Loss) bool { return l.PG.Pool == pool }
	return isReal && slices.ContainsFunc(cluster.cfg.Maps.OSDMap().Losses, isInPool)
}

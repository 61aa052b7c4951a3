package server

import (
	"context"
	"sync"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// snapshotCopy follows the snapshot table while the daemon is a standby. Every rank needs that table, so
// this does not depend on which journal the standby follows.
type snapshotCopy struct {
	mu     sync.Mutex
	cancel context.CancelFunc // nil: not begun
	done   chan struct{}
	ended  bool

	table snaptable.Copy // belongs to the goroutine until done is closed
}

// followSnapshots begins to follow the table, once the file system has snapshots.
func (d *Daemon) followSnapshots() {
	c := &d.snapshots
	c.mu.Lock()
	defer c.mu.Unlock()
	fs := d.mon.FSMap()
	if c.ended || c.cancel != nil || fs == nil || !fs.Snapshots {
		return
	}
	ctx, cancel := context.WithCancel(d.ctx)
	c.cancel, c.done = cancel, make(chan struct{})
	stored := snaptable.Object{Store: d.readingStore(ctx, 0), Pool: fs.MetaPool}
	d.wg.Go(func() {
		defer close(c.done)
		for ctx.Err() == nil {
			pause := followPause
			if err := c.table.Refresh(stored); err != nil && ctx.Err() == nil {
				d.log.Info().Err(err).Msg("cannot follow the snapshot table")
				pause = followRetry
			}
			select {
			case <-time.After(pause):
			case <-ctx.Done():
			}
		}
	})
}

// takeSnapshots returns the current table for the assigned rank, or nil if the rank must read it.
func (d *Daemon) takeSnapshots(rank wire.Rank, barrier wire.Epoch) *snaptable.Table {
	c := &d.snapshots
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	if c.cancel == nil {
		return nil
	}
	c.cancel()
	<-c.done
	stored := snaptable.Object{Store: d.readingStore(d.ctx, barrier), Pool: d.metaPool(), RowsOnly: rank != 0}
	table, err := c.table.Take(stored)
	if err != nil {
		d.log.Warn().Err(err).Msg("cannot use the standby's snapshot table")
		return nil
	}
	if table != nil {
		d.log.Info().Int("snapshots", len(table.Rows(0))).Msg("taking over with the standby's snapshot table")
	}
	return table
}

// waitingStore is a store that answers before Do returns.
type waitingStore func(wire.ObjectID, []wire.ObjOp) (errno uint32, res []wire.ObjResult)

func (s waitingStore) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	done(s(obj, ops))
}

func (d *Daemon) readingStore(ctx context.Context, barrier wire.Epoch) waitingStore {
	return func(obj wire.ObjectID, ops []wire.ObjOp) (uint32, []wire.ObjResult) {
		r, err := d.obj.Do(ctx, obj, ops, objecter.Options{Barrier: barrier})
		if err != nil {
			d.log.Debug().Err(err).Str("object", obj.Name).Msg("a standby's read has failed")
			return uint32(syscall.EIO), nil
		}
		return r.Errno, r.Ops
	}
}

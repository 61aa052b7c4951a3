package client

import (
	"context"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// The kernel chooses the file position of an append before it sends a request (P4), so a file lock
// has to refresh the ends of the files that it may guard. That involves the hosts that write them.
// A lock waits for them only briefly. If a refresh takes longer, the next append to that file waits
// for it instead: the mount holds the kernel's lock of the inode meanwhile.

// lockPatience is how long a file lock waits for a step that may depend on another host.
const lockPatience = 50 * time.Millisecond

// appendHolder is a Pager that can delay appends before their position is chosen.
type appendHolder interface {
	// HoldAppends calls held once appends to the file wait, and returns when release is closed.
	HoldAppends(ino wire.Ino, held func(), release <-chan struct{}) error
}

// endRefresh is one refresh of a file's end. It serves all locks that were granted before it began.
type endRefresh struct {
	over    context.Context // it has ended, or the file is not open for appending any more
	end     context.CancelFunc
	holding context.Context // nil: appends are not held; done: they are, or cannot be
}

// endRefreshes are those of one file.
type endRefreshes struct{ running, next *endRefresh }

func (r *endRefreshes) end() {
	for _, x := range []*endRefresh{r.running, r.next} {
		if x != nil {
			x.end()
		}
	}
}

// refreshEnd returns a refresh that has not begun yet.
func (c *Client) refreshEnd(in *Inode) *endRefresh {
	all := c.pages.ends[in]
	if all == nil {
		if all = (&endRefreshes{}); c.pages.ends == nil {
			c.pages.ends = map[*Inode]*endRefreshes{}
		}
		c.pages.ends[in] = all
		c.ref(in)
		go c.runEndRefreshes(in, all)
	}
	if all.next == nil || all.next.over.Err() != nil {
		all.next = &endRefresh{}
		all.next.over, all.next.end = context.WithCancel(context.Background())
	}
	return all.next
}

func (c *Client) runEndRefreshes(in *Inode, all *endRefreshes) {
	c.mu.Lock()
	defer c.unlockFlush()
	for all.next != nil {
		all.running, all.next = all.next, nil
		if err := c.refreshSize(&Caller{Op: "refresh end", Ino: in.ino}, in); err != nil && !errors.Is(err, ErrClosed) {
			c.log.Warn().Err(err).Stringer("ino", in.ino).Msg("cannot refresh a file's end: an append may leave an old position")
		}
		all.running.end()
	}
	delete(c.pages.ends, in)
	c.unref(in)
}

// awaitEnds returns when each refresh has ended or holds its file's appends. It drops the lock.
func (c *Client) awaitEnds(k *Caller, refreshes map[*Inode]*endRefresh) error {
	if len(refreshes) == 0 {
		return nil
	}
	patience, stop := context.WithTimeout(context.Background(), lockPatience)
	defer stop()
	for in, r := range refreshes {
		if r.holding == nil {
			if err := c.awaitEither(k, in, r.over, patience); err != nil {
				return err
			}
		}
	}
	for in, r := range refreshes {
		if r.holding == nil && r.over.Err() == nil {
			c.holdAppends(in, r)
		}
	}
	for in, r := range refreshes {
		if r.holding != nil {
			if err := c.awaitEither(k, in, r.over, r.holding); err != nil {
				return err
			}
		}
	}
	return nil
}

// holdAppends delays the file's appends until r is over. Another call may have the inode's lock and
// wait for the same host; the hold then queues behind it, and is not waited for.
func (c *Client) holdAppends(in *Inode, r *endRefresh) {
	holder, ok := c.pages.pager.(appendHolder)
	if !ok {
		r.holding = r.over
		return
	}
	var held context.CancelFunc
	r.holding, held = context.WithTimeout(context.Background(), 4*lockPatience)
	go func() {
		defer held()
		if err := holder.HoldAppends(in.ino, held, r.over.Done()); err != nil {
			c.log.Debug().Err(err).Stringer("ino", in.ino).Msg("cannot delay appends: the next may leave an old position")
		}
	}()
}

// awaitEither waits on behalf of a file until one of two contexts is done. It may drop the lock.
func (c *Client) awaitEither(k *Caller, in *Inode, a, b context.Context) error {
	if a.Err() != nil || b.Err() != nil {
		return nil
	}
	either, cancel := context.WithCancel(a)
	defer cancel()
	defer context.AfterFunc(b, cancel)()
	k.why = reason{kind: waitKernel, ino: in.ino}
	return c.await(k, either.Done())
}

package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// ErrUnflushed ends a Freeze that could not make all changes durable in time.
var ErrUnflushed = errors.New("buffered changes could not be written in time")

// PrepareHandover does the slow part of a handover while requests are still served: it lets the
// kernel's names time out and writes buffers back. CancelHandover undoes it.
func (c *Client) PrepareHandover(ctx context.Context) error {
	c.mu.Lock()
	c.succession.leaving = true
	until, err := c.succession.state.NamesUntil, c.checkResumable()
	c.mu.Unlock()
	if err != nil {
		return err
	}
	if err := c.awaitNames(ctx, until); err != nil {
		return err
	}
	return c.syncForHandover(ctx)
}

// CancelHandover returns to normal service.
func (c *Client) CancelHandover() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.succession.leaving = false
}

// awaitNames waits until the kernel trusts no name any more.
func (c *Client) awaitNames(ctx context.Context, until int64) error {
	const margin = 100 * time.Millisecond // a timeout begins when its thread applies the reply
	select {
	case <-time.After(time.Duration(min(until-c.now(), nameTimeout)) + margin):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *Client) syncForHandover(ctx context.Context) error {
	err := c.Sync(ctx)
	if ctx.Err() != nil {
		return ErrUnflushed
	}
	return err
}

func (c *Client) checkResumable() error {
	for _, s := range c.sessions {
		_, holder, state := c.cfg.Cluster.Rank(s.num)
		switch {
		case !s.known:
		case s.state != sessOpen || !s.usable() || state != clustermap.RankActive || holder != s.rank:
			return fmt.Errorf("rank %d is not active or does not answer", s.num)
		case !resumes(s.link):
			return fmt.Errorf("rank %d runs version 0.1.0, which cannot resume a session", s.num)
		}
	}
	return nil
}

// Freeze waits for a moment at which nothing would be lost with the process, and then calls exit
// with the client stopped. If exit returns, the client goes on.
func (c *Client) Freeze(ctx context.Context, exit func() error) error {
	for {
		if err := c.syncForHandover(ctx); err != nil {
			return err
		}
		c.mu.Lock()
		if c.flushed() {
			break
		}
		c.mu.Unlock()
		time.Sleep(time.Millisecond)
	}
	defer c.mu.Unlock()
	if err := c.checkResumable(); err != nil {
		return err
	}
	state := c.succession.state
	for _, in := range c.inodes {
		in.save()
		in.saveBases()
	}
	state.Clean = true
	err := exit()
	state.Clean = false
	for _, in := range c.inodes {
		in.save()
	}
	return errors.Join(err, state.Pages.Clear())
}

func (c *Client) flushed() bool {
	for _, in := range c.inodes {
		if in.buf != nil || in.nwr > 0 || in.dirty || in.flushing > 0 || in.truncating || in.late != (wire.Time{}) {
			return false
		}
	}
	for _, s := range c.sessions {
		for _, cl := range s.reads {
			if cl.gone && cl.req.Op == wire.OpSetlk {
				return false // a grant would have to be undone
			}
		}
	}
	return true
}

// saveBases passes on the bases of mapped pages, unless the caps make them unnecessary.
func (in *Inode) saveBases() {
	r, m := in.saved.record, in.mapping
	if r == nil || !r.Mapped {
		return
	}
	if r.HasBases = false; r.Current && in.cap.pending.Has(caps.FileBuffer) {
		return
	}
	for off, data := range m.bases.All {
		in.c.succession.state.Pages.Add(mountstate.Page{Ino: in.ino, Off: off, Data: *data})
	}
	r.HasBases, r.Current = !m.hasBaseless(), !m.lost()
}

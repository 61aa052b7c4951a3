package client

import (
	"context"
	"errors"
	"iter"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// The ranks' statistics omit inodes that are in use without a name, and writes that were buffered
// before a quota was set. A client that may have either joins the quota's rounds, also without an
// allowance.

// kernelUser is a Notifier whose kernel uses inodes without opening them: by O_PATH, as a working
// directory, or below a bind mount.
type kernelUser interface {
	// Uses drops the kernel's cached names of a deleted inode, and reports whether the kernel still
	// has it then. It may block (F5).
	Uses(ino wire.Ino, isDir bool) bool
}

// usesLimit bounds the wait for Uses, which may be blocked by a call that waits for the round.
const usesLimit = 500 * time.Millisecond

// mayBeInUse reports whether this client may keep in from being purged.
func (in *Inode) mayBeInUse() bool {
	if in.opens != (opens{}) {
		return true
	}
	_, kernel := in.c.notifier.(kernelUser)
	return kernel && in.nlookup > 0 && in.cap.id != 0 && in != in.c.root
}

// mayBeUnlinked reports whether in may be in use and has no name, or could lose it without a revoke.
func (in *Inode) mayBeUnlinked() bool {
	return (in.quota.unlinked || in.cap.issued&caps.LinkShared == 0) && in.mayBeInUse()
}

// joinQuotas does not wait. Its requests precede whatever the caller sends next, such as the answer
// to the revoke that lets an unlink go ahead.
func (c *Client) joinQuotas(in *Inode, uncounted bool) {
	if in.quota.realm == 0 || !in.mayBeInUse() {
		return
	}
	c.dirty[in] = struct{}{} // where recalls and ticks look for it
	if in.at.state != sessOpen {
		return
	}
	limited, stale := c.cachedQuotas(in.quota.realm)
	if stale != nil {
		limited = append(limited, stale)
	}
	c.join(limited, uncounted)
	if stale != nil || !c.quotas.trusts(in.quota.gen, in.at) {
		c.joinSoon(in)
	}
}

func (c *Client) join(realms []*realm, uncounted bool) {
	for _, r := range realms {
		if !r.joined {
			r.joined = true
			c.sendQuota(&Caller{}, r, wire.QuotaRequest{Join: true, Uncounted: uncounted})
		}
	}
}

// joinSoon looks up the quotas of in, and joins them.
func (c *Client) joinSoon(in *Inode) {
	q := &c.quotas
	if q.toJoin == nil {
		q.toJoin = map[*Inode]struct{}{}
		go c.runJoins()
	}
	if _, queued := q.toJoin[in]; !queued {
		q.toJoin[in] = struct{}{}
		c.ref(in)
	}
}

func (c *Client) runJoins() {
	c.mu.Lock()
	defer c.unlockFlush()
	q := &c.quotas
	for len(q.toJoin) > 0 {
		for in := range q.toJoin {
			limited, err := c.quotasOf(&Caller{Op: "quota lookup", Ino: in.ino}, in)
			if err != nil && !errors.Is(err, ErrClosed) {
				c.log.Debug().Err(err).Stringer("ino", in.ino).Msg("look up the quotas of a file")
			}
			c.join(limited, true)
			delete(q.toJoin, in)
			c.unref(in)
		}
	}
	q.toJoin = nil
}

// onQuotaNotice makes all chains doubtful. Buffered growth may now lie under a new quota.
func (c *Client) onQuotaNotice() {
	c.quotas.gen++
	for in := range c.dirty {
		if in.dirty && in.dirtySet&wire.SetSize != 0 {
			c.joinSoon(in)
		}
	}
}

// reportUnlinked adds the inodes of r that are in use and have no name to an answer.
func (c *Client) reportUnlinked(k *Caller, r *realm, m *wire.QuotaRelease) error {
	sizes := map[*Inode]uint64{}
	for _, in := range c.filesIn(r) {
		linked := !in.quota.unlinked && c.mayAttr(in, wire.MaskLink) != NoRight
		if !in.mayBeInUse() || linked {
			continue
		}
		size, err := c.peekSize(k, in)
		if err != nil {
			return err
		}
		limited, err := c.quotasOf(k, in)
		switch {
		case err != nil:
			return err
		case !in.mayBeUnlinked() || !slices.Contains(limited, r):
		case !in.quota.unlinked:
			m.Stay = true
		default:
			sizes[in] = size
		}
	}
	if err := c.askKernelUse(k, maps.Keys(sizes)); err != nil {
		return err
	}
	for in, size := range sizes {
		if in.opens == (opens{}) && (!in.quota.inUse || !in.mayBeInUse()) {
			m.Stay = m.Stay || in.quota.asking
			continue
		}
		file := wire.UnlinkedFile{Ino: in.ino, Bytes: size + xattrBytes(in.xattrs...)}
		m.Unlinked = m.Unlinked.Plus(wire.QuotaAmount{Bytes: file.Bytes, Files: 1})
		if m.Listed == nil {
			m.Listed = &wire.UnlinkedFiles{}
		}
		if len(m.Listed.Files) < wire.MaxUnlinkedFiles {
			m.Listed.Files = append(m.Listed.Files, file)
		}
	}
	return nil
}

// askKernelUse learns which of the unlinked inodes that are not open are in use. The kernel's
// reference alone does not tell: it may be a cached name, or its FORGET may be on the way. An inode
// that is not reached within usesLimit keeps its last answer. It may drop the lock.
func (c *Client) askKernelUse(k *Caller, unlinked iter.Seq[*Inode]) error {
	kernel, ok := c.notifier.(kernelUser)
	var ask []*Inode
	for in := range unlinked {
		if ok && in.opens == (opens{}) && !in.quota.asking {
			in.quota.asking, ask = true, append(ask, in)
		}
	}
	if len(ask) == 0 {
		return nil
	}
	asked, done := context.WithTimeout(context.Background(), usesLimit)
	go func() {
		defer done()
		c.mu.Lock()
		defer c.mu.Unlock()
		for _, in := range ask {
			isDir := in.isDir()
			c.mu.Unlock()
			used := kernel.Uses(in.ino, isDir)
			c.mu.Lock()
			in.quota.inUse, in.quota.asking = used, false
		}
	}()
	k.why = reason{kind: waitKernel, ino: ask[0].ino}
	return c.await(k, asked.Done())
}

// peekSize returns the size of in, and learns whether it has a name. It takes no lock at the rank,
// because a writer that would have to give one up may be waiting for the round.
func (c *Client) peekSize(k *Caller, in *Inode) (uint64, error) {
	known := in.opens.wr > 0 || c.mayAttr(in, wire.MaskFile) != NoRight
	if known && in.quota.unlinked && !in.isDir() {
		return in.attr.Size, nil
	}
	cl, err := c.do(k, &wire.Request{Op: wire.OpGetattr, Ino: in.ino})
	defer c.doneWith(cl)
	switch {
	case err != nil && !noQuota(err):
		return 0, err
	case in.isDir():
		return 0, nil
	case err != nil || known || cl.reply.Target == nil:
		return in.attr.Size, nil
	}
	return cl.reply.Target.Attr.Size, nil
}

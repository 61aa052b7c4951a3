package client

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// An operation that adds bytes or files first spends an allowance of each quota above it.

// maxQuotaPause ends the retries of a request that other operations in progress keep from fitting.
const maxQuotaPause = 256 * time.Millisecond

// charge is what an operation in progress has spent. It must be ended under the lock, after the
// operation has changed the inode or got its reply.
type charge struct {
	spent     []spending
	bytes     uint64 // the growth that it covers
	exactSize bool   // the file's size was read from the rank
}

type spending struct {
	realm  *realm
	amount wire.QuotaAmount
}

func (ch *charge) end() {
	for _, s := range ch.spent {
		s.realm.busy = s.realm.busy.Minus(s.amount)
	}
	ch.spent, ch.bytes = nil, 0
}

func (r *realm) spend(n wire.QuotaAmount) {
	r.allowance, r.busy = r.allowance.Minus(n), r.busy.Plus(n)
}

// charge spends n in every quota of in, or fails with EDQUOT. It may drop the lock.
func (c *Client) charge(k *Caller, ch *charge, in *Inode, n wire.QuotaAmount) error {
	limited, err := c.quotasOf(k, in)
	if err != nil {
		return err
	}
	for _, r := range limited {
		r = c.realm(r.ino) // it may have left the cache during a wait
		need := n.Under(r.limit)
		switch err := c.obtain(k, r, need); {
		case err == nil:
			ch.spent = append(ch.spent, spending{r, need})
		case !isGone(err):
			return err
		}
	}
	ch.bytes += n.Bytes
	return nil
}

// obtain spends need, and asks the rank if the allowance is too small. One caller asks at a time.
func (c *Client) obtain(k *Caller, r *realm, need wire.QuotaAmount) error {
	for r.asking && !r.allowance.Covers(need) {
		k.why = reason{kind: waitLocal, ino: r.ino}
		if err := c.await(k, r.answered.wait()); err != nil {
			return err
		}
	}
	if r.allowance.Covers(need) && r.at.state == sessOpen || need.IsZero() {
		r.spend(need)
		return nil
	}
	r.asking = true
	defer func() { r.asking = false; r.answered.wake() }()
	for pause := time.Millisecond; pause <= maxQuotaPause; pause *= 2 {
		if _, err := c.askQuota(k, r, wire.QuotaRequest{Need: need}); !errors.Is(err, syscall.EAGAIN) {
			return err
		}
		over := make(chan struct{})
		time.AfterFunc(pause, func() { close(over) })
		if err := c.await(k, over); err != nil {
			return err
		}
	}
	return syscall.EDQUOT
}

// covers reports whether ch lets in grow to size.
func (ch *charge) covers(in *Inode, size uint64) bool {
	return size <= in.attr.Size+ch.bytes || in.unlimited()
}

// chargeGrowth brings ch closer to covering size. It may drop the lock, so the caller checks again.
func (c *Client) chargeGrowth(k *Caller, ch *charge, in *Inode, size uint64) error {
	if m := in.mapping; m != nil { // the caller may hold a page that a revoke waits for
		m.asking++
		defer func() { m.asking-- }()
		if in.paging.revoking {
			in.changed.wake()
		}
	}
	err := c.charge(k, ch, in, wire.QuotaAmount{Bytes: size - in.attr.Size - ch.bytes})
	if !errors.Is(err, syscall.EDQUOT) || ch.exactSize || in.cap.issued.Has(caps.FileExcl) {
		return err
	}
	ch.end() // other writers may have grown the file, and paid for it
	ch.exactSize = true
	return c.fetch(k, in, wire.MaskFile)
}

// chargeResize charges a truncation or an allocation.
func (c *Client) chargeResize(k *Caller, ch *charge, in *Inode, size uint64) error {
	if size == 0 || size > wire.MaxFileBytes {
		return nil
	}
	limited, err := c.quotasOf(k, in)
	if len(limited) == 0 {
		return err
	}
	if c.mayAttr(in, wire.MaskFile) == NoRight {
		err = c.fetch(k, in, wire.MaskFile)
	}
	for err == nil && !ch.covers(in, size) {
		err = c.chargeGrowth(k, ch, in, size)
	}
	return err
}

// chargeName applies the quotas to a request that changes an entry of dir.
func (c *Client) chargeName(k *Caller, ch *charge, dir *Inode, r *wire.Request) error {
	creates, other := true, (*Inode)(nil)
	switch r.Op {
	case wire.OpUnlink, wire.OpRmdir:
		return nil
	case wire.OpRename:
		creates, other = r.RenameFlags&wire.RenameWhiteout != 0, c.inodes[r.NewDir]
	case wire.OpLink:
		other = c.inodes[r.Other]
		creates = other != nil && other.quota.unlinked
	}
	if other != nil && other != dir && (!dir.unlimited() || !other.unlimited()) {
		c.ref(other)
		defer c.unref(other)
		if err := c.sameQuotas(k, dir, other); err != nil {
			return err
		}
	}
	if !creates || dir.unlimited() {
		return nil
	}
	return c.charge(k, ch, dir, wire.QuotaAmount{Files: 1, Bytes: uint64(len(r.Target))})
}

// onQuotaRecall gives an allowance back, once the ranks have the sizes that were written under it.
func (s *session) onQuotaRecall(m *wire.QuotaRecall) {
	c := s.c
	r, link := c.realm(m.Ino), s.link
	r.allowance = wire.QuotaAmount{}
	release := &wire.QuotaRelease{Ino: m.Ino, Seq: m.Seq, Busy: r.busy}
	go func() {
		c.mu.Lock()
		defer c.unlockFlush()
		var err error
		release.Unlinked, err = c.flushRealm(&Caller{Op: "quota recall", Ino: m.Ino}, r)
		switch {
		case err != nil:
			c.log.Debug().Err(err).Stringer("ino", m.Ino).Msg("the client ended during a quota recall")
		case s.link == link && s.state == sessOpen:
			s.send(0, release)
		}
	}()
}

// flushRealm makes the sizes of the files in r durable, and returns those of the unlinked ones.
func (c *Client) flushRealm(k *Caller, r *realm) (unlinked wire.QuotaAmount, err error) {
	var files []*Inode
	for in := range c.dirty {
		limited, stale := c.cachedQuotas(in.quota.realm)
		switch {
		case stale == nil && !slices.Contains(limited, r):
		case !in.quota.unlinked:
			files = append(files, in)
		case in.used():
			unlinked = unlinked.Plus(wire.QuotaAmount{Bytes: in.attr.Size, Files: 1})
		}
	}
	for _, in := range files {
		c.flushData(in)
	}
	for _, in := range files {
		if err := c.settleData(k, in); err != nil {
			return unlinked, err
		}
		if in.dirty {
			c.update(in, 0)
		}
	}
	upTo := map[*session]wire.Tid{}
	for _, s := range c.sessions {
		upTo[s] = s.unsafeTid()
	}
	for s, tid := range upTo {
		if err := s.waitSafe(k, tid); err != nil {
			return unlinked, err
		}
	}
	return unlinked, nil
}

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
	// A quota that is likely to refuse goes first, so that the others grant nothing in vain.
	if i := slices.IndexFunc(limited, func(r *realm) bool { return r.mayRefuse(n.Under(r.limit)) }); i > 0 {
		limited[0], limited[i] = limited[i], limited[0]
	}
	for _, r := range limited {
		r = c.realm(r.ino) // it may have left the cache during a wait
		need := n.Under(r.limit)
		switch err := c.obtain(k, r, need); {
		case err == nil:
			ch.spent = append(ch.spent, spending{r, need})
		case !noQuota(err):
			return err
		}
	}
	ch.bytes += n.Bytes
	return nil
}

func (r *realm) mayRefuse(need wire.QuotaAmount) bool {
	return !r.refused.IsZero() && need.Covers(r.refused)
}

// obtain spends need, and asks the rank if the allowance is too small. One caller asks at a time,
// but nobody waits for a request that is likely to be refused.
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
	likelyRefused := r.mayRefuse(need)
	if !likelyRefused {
		r.asking = true
		defer func() { r.asking = false; r.answered.wake() }()
	}
	err := c.askAllowance(k, r, need)
	if errors.Is(err, syscall.EDQUOT) {
		r.refused = need
	} else if likelyRefused {
		r.refused = wire.QuotaAmount{}
	}
	return err
}

func (c *Client) askAllowance(k *Caller, r *realm, need wire.QuotaAmount) error {
	for pause := time.Millisecond; pause <= maxQuotaPause; pause *= 2 {
		uncounted := !r.joined && len(c.quotas.toJoin) > 0
		q := wire.QuotaRequest{Need: need, Join: uncounted, Uncounted: uncounted}
		if _, err := c.askQuota(k, r, q); !errors.Is(err, syscall.EAGAIN) {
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
	}
	if other != nil && other != dir && (!dir.unlimited() || !other.unlimited()) {
		c.ref(other)
		defer c.unref(other)
		err := c.sameQuotas(k, dir, other)
		if from := c.inodes[other.parent]; errors.Is(err, syscall.EXDEV) && r.Op == wire.OpLink && from != nil {
			err = c.sameQuotas(k, dir, from) // it had links on both sides before the quota was set
		}
		if err != nil {
			return err
		}
	}
	if !creates || dir.unlimited() {
		return nil
	}
	inherited, err := c.inheritedBytes(k, dir, r)
	if err != nil {
		return err
	}
	return c.charge(k, ch, dir, wire.QuotaAmount{Files: 1, Bytes: uint64(len(r.Target)) + inherited})
}

// onQuotaRecall gives an allowance back, once the ranks have the sizes that were written under it.
func (s *session) onQuotaRecall(m *wire.QuotaRecall) {
	c, k := s.c, &Caller{Op: "quota recall", Ino: m.Ino}
	r, link := c.realm(m.Ino), s.link
	release := &wire.QuotaRelease{Ino: m.Ino, Seq: m.Seq, Busy: r.busy}
	if !m.Poll {
		r.allowance = wire.QuotaAmount{}
		if r.releasing != nil && r.releasing.Seq == m.Seq {
			return // repeated
		}
		r.releasing, r.joined = release, false
	}
	go func() {
		c.mu.Lock()
		defer c.unlockFlush()
		var err error
		if m.Seq == 0 {
			err = c.followRealm(k, r)
		} else if !m.Poll {
			release.Busy = release.Busy.Plus(c.unsentToHolders(r))
			err = c.flushRealm(k, r)
		}
		if m.Seq != 0 && err == nil {
			err = c.reportUnlinked(k, r, release)
		}
		if r.releasing == release {
			r.releasing = nil
		}
		switch {
		case err != nil:
			c.log.Debug().Err(err).Stringer("ino", m.Ino).Msg("quota recall")
		case m.Seq != 0 && s.link == link && s.state == sessOpen:
			r.joined = r.joined || !m.Poll && (release.Stay || !release.Unlinked.IsZero())
			s.send(0, release)
		}
	}()
}

// mayLieIn errs towards yes.
func (c *Client) mayLieIn(in *Inode, r *realm) bool {
	limited, stale := c.cachedQuotas(in.quota.realm)
	return stale != nil || slices.Contains(limited, r)
}

// filesIn lists the files that are open or dirty and may lie in r.
func (c *Client) filesIn(r *realm) (files []*Inode) {
	for in := range c.dirty {
		if c.mayLieIn(in, r) {
			files = append(files, in)
		}
	}
	return files
}

// followRealm takes an allowance from the quota's next rank, so that its rounds wait for our files.
func (c *Client) followRealm(k *Caller, r *realm) error {
	if !slices.ContainsFunc(c.filesIn(r), func(in *Inode) bool { return in.dirty || in.opens.wr > 0 }) {
		return nil
	}
	least := wire.QuotaAmount{Bytes: 1}.Under(r.limit)
	err := c.obtain(k, r, least)
	if err == nil {
		r.busy = r.busy.Minus(least)
	}
	return err
}

// unsentToHolders adds up the deleted files in r that other hosts may use, and whose sizes the rank
// may not have yet. Those hosts would report an old size, so the files count as busy for one round.
func (c *Client) unsentToHolders(r *realm) (sum wire.QuotaAmount) {
	for _, in := range c.filesIn(r) {
		if in.quota.unlinked && in.heldElsewhere && !in.used() && (in.buf != nil || in.dirty || in.flushing > 0) {
			sum.Bytes += in.attr.Size
		}
	}
	return sum
}

// flushRealm makes the sizes of the files in r durable.
func (c *Client) flushRealm(k *Caller, r *realm) error {
	files := slices.DeleteFunc(c.filesIn(r), func(in *Inode) bool { return in.quota.unlinked && !in.used() && !in.heldElsewhere })
	for _, in := range files {
		c.flushData(in)
	}
	for _, in := range files {
		if err := c.settleData(k, in); err != nil {
			return err
		}
		if in.dirty {
			c.update(in, 0)
		}
	}
	upTo := map[*session]wire.Tid{}
	for _, s := range c.sessions {
		for _, sent := range s.kept {
			if sent.flush != nil && !sent.dropped && c.mayLieIn(sent.in, r) {
				upTo[s] = sent.tid
			}
		}
	}
	for s, tid := range upTo {
		if err := s.waitSafe(k, tid); err != nil {
			return err
		}
	}
	return nil
}

package quota

import (
	"cmp"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// maxPause ends the retries of a request that other operations in progress keep from fitting.
const maxPause = 256 * time.Millisecond

// Charge is what an operation in progress has spent. End must follow when the operation has changed
// the inode or got its reply, and before it unlocks.
type Charge struct {
	spent     []spending
	bytes     uint64 // the growth that it covers
	exactSize bool   // the file's size was read from the rank
}

type spending struct {
	realm  *realm
	amount wire.QuotaAmount
}

// End ends a charge.
func (q *Quotas) End(ch *Charge) {
	if len(ch.spent) > 0 {
		q.mu.Lock()
		defer q.mu.Unlock()
	}
	for _, s := range ch.spent {
		s.realm.busy = s.realm.busy.Minus(s.amount)
	}
	ch.spent, ch.bytes = nil, 0
}

func (r *realm) spend(n wire.QuotaAmount) { r.allowance, r.busy = r.allowance.Minus(n), r.busy.Plus(n) }

func (r *realm) has(n wire.QuotaAmount) bool {
	return r.allowance.Covers(n) && r.at.IsOpen() || n.IsZero()
}

func (r *realm) mayRefuse(n wire.QuotaAmount) bool { return !r.refused.IsZero() && n.Covers(r.refused) }

// spendCached spends n in every quota of in, if all have the allowance.
func (q *Quotas) spendCached(ch *Charge, in *inode.Inode, s scope, n wire.QuotaAmount) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	limited, known := q.cached(in, s)
	if !known || slices.ContainsFunc(limited, func(r *realm) bool { return !r.has(n.Under(r.limit)) }) {
		return false
	}
	for _, r := range limited {
		r.spend(n.Under(r.limit))
		ch.spent = append(ch.spent, spending{r, n.Under(r.limit)})
	}
	ch.bytes += n.Bytes
	return true
}

// charge spends n in every quota of in, or fails with EDQUOT.
func (q *Quotas) charge(o *op.Op, ch *Charge, in *inode.Inode, s scope, n wire.QuotaAmount) error {
	if q.spendCached(ch, in, s, n) {
		return nil
	}
	defer o.SetExclusive(o.SetExclusive(true))
	limited, err := q.of(o, in, s)
	if err != nil {
		return err
	}
	// A quota that is likely to refuse goes first, so that the others grant nothing in vain.
	if i := slices.IndexFunc(limited, func(r *realm) bool { return r.mayRefuse(n.Under(r.limit)) }); i > 0 {
		limited[0], limited[i] = limited[i], limited[0]
	}
	for _, r := range limited {
		r = q.realm(r.key) // it may have left the cache during a wait
		need := n.Under(r.limit)
		if err := q.obtain(o, r, need); err == nil {
			ch.spent = append(ch.spent, spending{r, need})
		} else if !noQuota(err) {
			return err
		}
	}
	ch.bytes += n.Bytes
	return nil
}

// obtain spends need, and asks the rank if the allowance is too small. One caller asks at a time, but
// nobody waits for a request that is likely to be refused.
func (q *Quotas) obtain(o *op.Op, r *realm, need wire.QuotaAmount) error {
	for r.asking && !r.allowance.Covers(need) {
		if err := o.Wait(op.ForLocal.On(r.ino), r.answered.Next()); err != nil {
			return err
		}
	}
	if r.has(need) {
		r.spend(need)
		return nil
	}
	likelyRefused := r.mayRefuse(need)
	if !likelyRefused {
		r.asking = true
		defer func() { r.asking = false; r.answered.Wake() }()
	}
	err := q.askAllowance(o, r, need)
	if errors.Is(err, syscall.EDQUOT) {
		r.refused = need
	} else if likelyRefused {
		r.refused = wire.QuotaAmount{}
	}
	return err
}

func (q *Quotas) askAllowance(o *op.Op, r *realm, need wire.QuotaAmount) error {
	for pause := time.Millisecond; pause <= maxPause; pause *= 2 {
		uncounted := !r.joined && len(q.toJoin) > 0
		if _, err := q.ask(o, r, wire.QuotaRequest{Need: need, Join: uncounted, Uncounted: uncounted}); !errors.Is(err, syscall.EAGAIN) {
			return err
		}
		over := make(chan struct{})
		time.AfterFunc(pause, func() { close(over) })
		if err := o.Wait(op.Reason{}, over); err != nil {
			return err
		}
	}
	return syscall.EDQUOT
}

// Covers reports whether ch lets in grow to size.
func (q *Quotas) Covers(ch *Charge, in *inode.Inode, size uint64) bool {
	return size <= in.Attr.Size+ch.bytes || q.unlimited(in)
}

// Grow brings ch closer to covering size. The caller checks again.
func (q *Quotas) Grow(o *op.Op, ch *Charge, in *inode.Inode, size uint64) error {
	return in.Asking(func() error {
		if err := q.refreshOwners(o, in); err != nil || q.Covers(ch, in, size) {
			return err
		}
		err := q.charge(o, ch, in, scopeOf(in), wire.QuotaAmount{Bytes: size - in.Attr.Size - ch.bytes})
		if !errors.Is(err, syscall.EDQUOT) || ch.exactSize || in.Cap.Issued().Has(caps.FileExcl) {
			return err
		}
		q.End(ch) // other writers may have grown the file, and paid for it
		ch.exactSize = true
		return q.Requests.Fetch(o, in, wire.MaskFile)
	})
}

// Resize charges a truncation or an allocation.
func (q *Quotas) Resize(o *op.Op, ch *Charge, in *inode.Inode, size uint64) error {
	if size == 0 || size > wire.MaxFileBytes {
		return nil
	}
	if err := q.refreshOwners(o, in); err != nil {
		return err
	}
	limited, err := q.of(o, in, scopeOf(in))
	if len(limited) == 0 {
		return err
	}
	for err = q.Requests.Refresh(o, in, wire.MaskFile); err == nil && !q.Covers(ch, in, size); {
		err = q.Grow(o, ch, in, size)
	}
	return err
}

// Name applies the quotas to a request that changes an entry of dir.
func (q *Quotas) Name(o *op.Op, ch *Charge, dir *inode.Inode, r *wire.Request) error {
	if r.Op == wire.OpUnlink || r.Op == wire.OpRmdir {
		return nil
	}
	if other := q.Inodes.Lock(o, cmp.Or(r.NewDir, r.Other)); other != nil && other != dir {
		other.Ref()
		defer other.Unref()
		err := q.same(o, dir, other)
		if errors.Is(err, syscall.EXDEV) && r.Op == wire.OpLink { // it may have had links on both sides before
			q.Inodes.Visit(o, other.Location().Parent, func(from *inode.Inode) { err = q.same(o, dir, from) })
		}
		if err != nil {
			return err
		}
	}
	if r.Op == wire.OpRename && r.RenameFlags&wire.RenameWhiteout == 0 || q.unlimited(dir) {
		return nil
	}
	if err := q.refreshOwners(o, dir); err != nil {
		return err
	}
	inherited, err := q.inheritedBytes(o, dir, r)
	if err != nil {
		return err
	}
	return q.charge(o, ch, dir, scopeOfNew(o, dir, r), wire.QuotaAmount{Files: 1, Bytes: uint64(len(r.Target)) + inherited})
}

// same fails with EXDEV unless the same quotas apply to both inodes. A rename or link would otherwise
// carry usage past a limit; mv(1) copies instead.
func (q *Quotas) same(o *op.Op, a, b *inode.Inode) error {
	for {
		gen := q.Inodes.QuotaGen.Load()
		from, err := q.of(o, a, scope{counted: true})
		if err != nil {
			return err
		}
		to, err := q.of(o, b, scope{counted: true})
		if err != nil || slices.EqualFunc(from, to, func(x, y *realm) bool { return x.ino == y.ino }) {
			return err
		}
		if gen == q.Inodes.QuotaGen.Load() {
			return syscall.EXDEV
		}
	}
}

// xattrBytes is what quotas count for xattrs.
func xattrBytes(list ...wire.KV) (n uint64) {
	const modeOnlyACL = 4 + 3*8 // the size of an ACL that says no more than a mode; it is not stored
	for _, kv := range list {
		if kv.Key != perm.ACLXattr || len(kv.Val) > modeOnlyACL {
			n += uint64(len(kv.Key) + len(kv.Val))
		}
	}
	return n
}

// limitedXattr returns an xattr or nil, if in lies under a limit on bytes.
func (q *Quotas) limitedXattr(o *op.Op, in *inode.Inode, s scope, name string) (kv *wire.KV, limited bool, err error) {
	quotas, err := q.of(o, in, s)
	if !slices.ContainsFunc(quotas, func(r *realm) bool { return r.limit.Bytes != 0 }) {
		return nil, false, err
	}
	list, err := q.Requests.Xattrs(o, in)
	if val, exists := xattr.Get(list, name); exists {
		kv = &wire.KV{Key: name, Val: val}
	}
	return kv, true, err
}

// Xattr charges what a setxattr adds.
func (q *Quotas) Xattr(o *op.Op, ch *Charge, in *inode.Inode, kv wire.KV) error {
	old, limited, err := q.limitedXattr(o, in, scopeOf(in), kv.Key)
	if err != nil || !limited {
		return err
	}
	growth := xattrBytes(kv)
	if old != nil {
		growth -= min(growth, xattrBytes(*old))
	}
	return q.charge(o, ch, in, scopeOf(in), wire.QuotaAmount{Bytes: growth})
}

// inheritedBytes is the size of the ACLs that the inode which r creates gets from dir.
func (q *Quotas) inheritedBytes(o *op.Op, dir *inode.Inode, r *wire.Request) (n uint64, err error) {
	if !dir.HasACL && dir.Knows(wire.MaskAuth) || r.Op == wire.OpSymlink || r.Op == wire.OpLink || r.Op == wire.OpRename {
		return 0, nil
	}
	acl, _, err := q.limitedXattr(o, dir, scopeOfNew(o, dir, r), xattr.DefaultACL)
	if acl == nil {
		return 0, err
	}
	if r.Op == wire.OpMkdir {
		n = xattrBytes(*acl)
	}
	return n + xattrBytes(wire.KV{Key: perm.ACLXattr, Val: acl.Val}), err
}

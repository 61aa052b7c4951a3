package quota

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// The ranks' statistics omit inodes that are in use without a name, and writes that were buffered
// before a quota was set. A client that may have either joins the quota's recalls, also without an
// allowance.

// usesLimit bounds the wait for Kernel.Uses, which may be blocked by a call that waits for the recall.
const usesLimit = 500 * time.Millisecond

// mayBeInUse reports whether this client may keep in from being purged.
func (q *Quotas) mayBeInUse(in *inode.Inode) bool {
	return in.Use.Opens().Any() || q.Kernel != nil && in.Kernel.Lookups() > 0 && in.Cap.ID() != 0 && !in.IsRoot()
}

// MayBeUnlinked reports whether in may be in use and has no name, or could lose it without a revoke.
func (q *Quotas) MayBeUnlinked(in *inode.Inode) bool {
	return (in.Quota.Unlinked() || !in.Cap.Issued().Has(caps.LinkShared)) && q.mayBeInUse(in)
}

// Join does not wait. Its requests precede whatever the caller sends next, such as the answer to the
// revoke that lets an unlink go ahead.
func (q *Quotas) Join(in *inode.Inode, uncounted bool) {
	if in.Quota.Realm() == 0 || !q.mayBeInUse(in) {
		return
	}
	in.Activate()
	if !in.At.IsOpen() { // recalls and ticks look for it there
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	limited, stale := q.chain(in.Quota.Realm(), scopeOf(in))
	if stale != nil {
		limited = append(limited, stale)
	}
	q.join(limited, uncounted)
	if stale != nil || !q.trusts(in.Quota.Gen(), in.At) {
		q.joinSoon(in)
	}
}

func (q *Quotas) join(realms []*realm, uncounted bool) {
	for _, r := range realms {
		if !r.joined {
			r.joined = true
			q.send(r, wire.QuotaRequest{Join: true, Uncounted: uncounted}, 0, 0)
		}
	}
}

// joinSoon looks up the quotas of in, and joins them.
func (q *Quotas) joinSoon(in *inode.Inode) {
	if q.toJoin == nil {
		q.toJoin = map[*inode.Inode]struct{}{}
		go q.Env.Exclusively(q.runJoins)
	}
	if _, queued := q.toJoin[in]; !queued {
		q.toJoin[in] = struct{}{}
		in.Ref()
	}
}

func (q *Quotas) runJoins(o *op.Op) {
	for len(q.toJoin) > 0 {
		for in := range q.toJoin {
			o.Op, o.Ino = "quota lookup", in.Ino
			limited, err := q.of(o, in, scopeOf(in))
			if err != nil && !errors.Is(err, op.ErrClosed) {
				q.Env.Log.Debug().Err(err).Stringer("ino", in.Ino).Msg("look up the quotas of a file")
			}
			q.join(limited, true)
			delete(q.toJoin, in)
			in.Unref()
		}
	}
	q.toJoin = nil
}

// OnNotice doubts all chains. Buffered growth may now lie under a new quota. It runs exclusively.
func (q *Quotas) OnNotice() {
	q.Inodes.QuotaGen.Add(1)
	for _, in := range q.Inodes.Active.Members() {
		if in.Dirty.Unsent() && in.Dirty.HasSize() {
			q.joinSoon(in)
		}
	}
}

// OnRecall gives an allowance back, once the ranks have the sizes that were written under it. It runs
// exclusively.
func (q *Quotas) OnRecall(s *session.Session, m *wire.QuotaRecall) {
	r, link := q.realm(key{m.Ino, m.Owner}), s.LinkGen
	release := &wire.QuotaRelease{Ino: m.Ino, Owner: m.Owner, Seq: m.Seq, Busy: r.busy}
	if !m.Poll {
		r.allowance = (wire.QuotaAmount{})
		if r.releasing != nil && r.releasing.Seq == m.Seq {
			return // repeated
		}
		r.releasing, r.joined = release, false
		release.Busy = release.Busy.Plus(q.unsentToHolders(r))
	}
	go q.Env.Exclusively(func(o *op.Op) {
		var err error
		o.Op, o.Ino = "quota recall", m.Ino
		if m.Seq == 0 {
			err = q.follow(o, r)
		} else if !m.Poll {
			err = q.flush(o, r)
		}
		if m.Seq != 0 && err == nil {
			err = q.reportUnlinked(o, r, release)
		}
		if r.releasing == release {
			r.releasing = nil
		}
		if err != nil {
			q.Env.Log.Debug().Err(err).Stringer("ino", m.Ino).Msg("quota recall")
		} else if m.Seq != 0 && s.LinkGen == link && s.IsOpen() {
			r.joined = r.joined || !m.Poll && (release.Stay || !release.Unlinked.IsZero())
			s.Send(release)
		}
	})
}

// mayLieIn errs towards yes.
func (q *Quotas) mayLieIn(in *inode.Inode, r *realm) bool {
	if r.owner != wire.Everyone && in.Quota.Realm() != 0 && !in.Knows(wire.MaskAuth) {
		return true
	}
	limited, stale := q.chain(in.Quota.Realm(), scopeOf(in))
	return stale != nil || slices.Contains(limited, r)
}

// filesIn lists the files that are open or dirty and may lie in r.
func (q *Quotas) filesIn(r *realm) []*inode.Inode {
	return slices.DeleteFunc(q.Inodes.Active.Members(), func(in *inode.Inode) bool { return !q.mayLieIn(in, r) })
}

// follow takes an allowance from the quota's next rank, so that its recalls wait for this client.
func (q *Quotas) follow(o *op.Op, r *realm) error {
	if !slices.ContainsFunc(q.filesIn(r), func(in *inode.Inode) bool { return in.Dirty.Unsent() || in.Use.Opens().Write > 0 }) {
		return nil
	}
	least := wire.QuotaAmount{Bytes: 1}.Under(r.limit)
	err := q.obtain(o, r, least)
	if err == nil {
		r.busy = r.busy.Minus(least)
	}
	return err
}

// unsentToHolders adds up the deleted files in r that other hosts may use, and whose sizes the rank may not have
// had when it sent a recall. Those hosts would report an old size, so the files count as busy for that recall.
// It must run before the rank's next message is handled, which may acknowledge such a size.
func (q *Quotas) unsentToHolders(r *realm) (sum wire.QuotaAmount) {
	for _, in := range q.filesIn(r) {
		unsent := in.Buffer != nil || in.Dirty.Unsent() || in.Dirty.Flushes() > 0
		if unsent && in.HeldElsewhere && in.Quota.Unlinked() && !in.Used() {
			sum.Bytes += in.Attr.Size
		}
	}
	return sum
}

// flush makes the sizes of the files in r durable.
func (q *Quotas) flush(o *op.Op, r *realm) error {
	var files []*inode.Inode
	for _, in := range q.filesIn(r) {
		if !in.Quota.Unlinked() || in.Used() || in.HeldElsewhere {
			files = append(files, in)
			q.Data.Flush(in)
		}
	}
	for _, in := range files {
		if err := q.Data.Settle(o, in); err != nil {
			return err
		}
		q.Caps.FlushDirty(in)
	}
	return q.Sessions.AwaitSafe(o, func(s *session.Session) (last wire.Tid) {
		for _, e := range s.Kept() {
			if e.Flush == nil {
				continue
			}
			if in := q.Inodes.Get(e.Flush.Ino); in == nil || q.mayLieIn(in, r) {
				last = e.Tid
			}
		}
		return last
	})
}

// reportUnlinked adds the inodes of r that are in use and have no name to an answer.
func (q *Quotas) reportUnlinked(o *op.Op, r *realm, m *wire.QuotaRelease) error {
	sizes := map[*inode.Inode]uint64{}
	for _, in := range q.filesIn(r) {
		if !q.mayBeInUse(in) || !in.Quota.Unlinked() && in.Knows(wire.MaskLink) {
			continue
		}
		size, err := q.peekSize(o, in)
		if err != nil {
			return err
		}
		switch limited, err := q.of(o, in, scopeOf(in)); {
		case err != nil:
			return err
		case !q.MayBeUnlinked(in) || !slices.Contains(limited, r):
		case !in.Quota.Unlinked():
			m.Stay = true
		default:
			sizes[in] = size
		}
	}
	if err := q.askKernel(o, slices.Collect(maps.Keys(sizes))); err != nil {
		return err
	}
	for in, size := range sizes {
		if !in.Use.Opens().Any() && (!in.Quota.InUse() || !q.mayBeInUse(in)) {
			m.Stay = m.Stay || in.Quota.Asking()
			continue
		}
		file := wire.UnlinkedFile{Ino: in.Ino, Bytes: size + xattrBytes(in.Xattrs...)}
		m.Unlinked, m.Listed = m.Unlinked.Plus(wire.QuotaAmount{Bytes: file.Bytes, Files: 1}), cmp.Or(m.Listed, &wire.UnlinkedFiles{})
		if len(m.Listed.Files) < wire.MaxUnlinkedFiles {
			m.Listed.Files = append(m.Listed.Files, file)
		}
	}
	return nil
}

// askKernel learns which of the unlinked inodes that are not open are in use. The kernel's reference
// alone does not tell: it may be a cached name, or its FORGET may be on the way. An inode that is not
// reached within usesLimit keeps its last answer.
func (q *Quotas) askKernel(o *op.Op, unlinked []*inode.Inode) error {
	kernel := q.Kernel
	unlinked = slices.DeleteFunc(unlinked, func(in *inode.Inode) bool { return in.Use.Opens().Any() || in.Quota.Asking() })
	if kernel == nil || len(unlinked) == 0 {
		return nil
	}
	for _, in := range unlinked {
		in.Quota.AskKernel()
	}
	asked, done := context.WithTimeout(context.Background(), usesLimit)
	go func() {
		defer done()
		for _, in := range unlinked {
			in.Run("", func(o *op.Op) {
				isDir, used := in.IsDir(), false
				o.Unlocked(func() { used = kernel.Uses(in.Ino, isDir) })
				in.Quota.KernelAnswered(used)
			})
		}
	}()
	return o.Wait(op.ForKernel.On(unlinked[0].Ino), asked.Done())
}

// peekSize returns the size of in, and learns whether it has a name. It takes no lock at the rank,
// because a writer that would have to give one up may be waiting for the recall.
func (q *Quotas) peekSize(o *op.Op, in *inode.Inode) (uint64, error) {
	known := in.Use.Opens().Write > 0 || in.Knows(wire.MaskFile)
	if known && in.Quota.Unlinked() && !in.IsDir() {
		return in.Attr.Size, nil
	}
	switch m, err := q.Requests.Ask(o, &wire.Request{Op: wire.OpGetattr, Ino: in.Ino}); {
	case err != nil && !noQuota(err):
		return 0, err
	case in.IsDir():
		return 0, nil
	case err != nil || known || m.Target == nil:
		return in.Attr.Size, nil
	default:
		return m.Target.Attr.Size, nil
	}
}

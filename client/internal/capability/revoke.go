package capability

import (
	"errors"
	"maps"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/loss"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// A revoke has these steps. Their order follows from what the kernel locks.
//
//  1. The kernel's cache is invalidated. Page faults are held. Writes are still admitted, because the
//     invalidation waits for a page that a partial WRITE owns (F1, B1).
//  2. Nothing new starts under the bits.
//  3. The reads and writes in progress end.
//  4. Buffered data is written back.
//  5. An update answers the rank, with the dirty fields.

// revokes lists those in progress, with their start.
type revokes struct {
	mu    lock.Leaf
	since map[*inode.Inode]time.Time
}

// Revokes returns the inodes whose revoke is in progress, with its start.
func (m *Manager) Revokes() map[*inode.Inode]time.Time {
	m.revokes.mu.Lock()
	defer m.revokes.mu.Unlock()
	return maps.Clone(m.revokes.since)
}

func (m *Manager) beginRevoke(in *inode.Inode, leaving caps.Bits) {
	r := &m.revokes
	r.mu.Lock()
	defer r.mu.Unlock()
	in.Cap.BeginRevoke(leaving)
	if r.since == nil {
		r.since = map[*inode.Inode]time.Time{}
	}
	r.since[in] = time.Now()
}

func (m *Manager) endRevoke(in *inode.Inode) {
	r := &m.revokes
	r.mu.Lock()
	defer r.mu.Unlock()
	in.Cap.EndRevoke()
	delete(r.since, in)
}

// endsWriting reports whether writes, also those to a mapping, must end before bits are given up.
func endsWriting(in *inode.Inode, leaving caps.Bits) bool {
	last := leaving&caps.FileMask != 0 && in.Cap.Pending()&caps.FileMask == 0 // as before a snapshot
	return !in.IsDir() && leaving&capstate.WriteBits != 0 || (last || leaving.Has(caps.FileCache)) && in.Mapping.MayBeDirty()
}

// endsBuffering reports whether the buffer must be stored before bits are given up.
func endsBuffering(in *inode.Inode, leaving caps.Bits) bool {
	return in.Buffer != nil &&
		(leaving.Has(caps.FileBuffer) || leaving.Has(caps.FileWr) && !in.Cap.Implemented().Has(caps.FileBuffer))
}

func inUse(in *inode.Inode, leaving caps.Bits, writes bool) bool {
	return writes && in.Use.Writes() > 0 || leaving.Has(caps.FileRd) && in.Use.Reads() > 0
}

// Relinquish revokes bits although the rank has not asked for them.
func (m *Manager) Relinquish(in *inode.Inode, bits caps.Bits) {
	in.Cap.Relinquish(bits)
	m.revoke(in)
}

// Surrender revokes and releases the whole cap of an inode that stays cached.
func (m *Manager) Surrender(in *inode.Inode) {
	in.Cap.Surrender()
	m.revoke(in)
}

// revoke begins to give up the bits that are implemented and not pending.
func (m *Manager) revoke(in *inode.Inode) {
	c := &in.Cap
	if c.Revoking() {
		return // runRevoke takes them along
	}
	leaving := c.Leaving()
	if m.Env.Wrong.Has(wrong.StaleRead) && leaving&capstate.WriteBits == 0 && c.Pending() != 0 && !in.IsDir() {
		m.finishRevoke(in)
		c.IssueRevoked(leaving)
		return
	}
	writes := endsWriting(in, leaving)
	kernel := m.Kernel.Revoking(in, leaving, writes)
	m.Distrust(in, leaving)
	if !kernel && !inUse(in, leaving, writes) && !endsBuffering(in, leaving) {
		m.finishRevoke(in)
		return
	}
	m.beginRevoke(in, leaving)
	in.Go("", func(o *op.Op) { m.runRevoke(o, in) })
}

// taper precedes the steps if only Fb leaves, as before a snapshot. Otherwise the first unbuffered write
// would wait behind the whole buffer. Its second pass stores the little that was written during the first.
func (m *Manager) taper(o *op.Op, in *inode.Inode) (alive bool) {
	c := &in.Cap
	applies := func() bool {
		return c.Leaving() == caps.FileBuffer && c.Pending().Has(caps.FileExcl) && in.Buffer != nil
	}
	defer c.EndTaper()
	for pass := 0; pass < 2 && applies(); pass++ {
		m.Data.Flush(in)
		if in.Buffer == nil {
			break
		}
		for upTo := in.Buffer.Goal(); applies() && in.Buffer.HoldsUpTo(upTo); {
			c.BeginTaper()
			if !o.Await(in.Changed.Next()) {
				return false
			}
		}
	}
	return true
}

// runRevoke takes along the further revokes that come meanwhile.
func (m *Manager) runRevoke(o *op.Op, in *inode.Inode) {
	c := &in.Cap
	if !m.taper(o, in) {
		return
	}
	for settled := false; !settled; {
		target, leaving := c.Pending(), c.Leaving()
		m.Distrust(in, leaving)
		writes := endsWriting(in, leaving)
		c.IssueOnly(target | leaving&capstate.WriteBits)
		m.Kernel.Invalidate(o, in, leaving, writes)
		c.IssueOnly(target)
		for c.Pending() == target {
			if writes && in.Use.Writes() == 0 && endsBuffering(in, leaving) {
				m.Data.Flush(in)
			} else if settled = !inUse(in, leaving, writes); settled {
				break
			}
			if !o.Await(in.Changed.Next()) {
				return
			}
		}
	}
	m.endRevoke(in)
	m.finishRevoke(in)
	in.Changed.Wake()
}

func (m *Manager) finishRevoke(in *inode.Inode) {
	c := &in.Cap
	if c.Pending() == 0 {
		m.endCap(in)
		return
	}
	linksChange := c.Leaving().Has(caps.LinkShared)
	if c.Leaving().Has(caps.FileBuffer) {
		in.Use.Stride.TurnEnded()
	}
	c.Settle()
	in.PublishFs()
	gotCaps(in)
	switch {
	case !linksChange:
	case !in.Referenced() && !in.IsRoot() && in.Kernel.Lookups() == 0 && !in.Dirty.Unsent() && in.Buffer == nil && in.Dirty.Flushes() == 0:
		m.Cache.Drop(in) // its space must not wait for this client; the release is the answer
		in.At.SendReleases()
		return
	default:
		m.LinksMayChange(in)
	}
	m.Update(in)
}

// endCap finishes a revoke of every bit: a surrender, or that of a new rank which could not place
// the declared cap. Such a rank would refuse a flush, so dirty fields wait for a new cap.
func (m *Manager) endCap(in *inode.Inode) {
	m.Release(in)
	in.At.SendReleases()
	in.Changed.Wake()
	if in.Attr.Nlink == 0 && !in.Use.Opens().Any() {
		return // nobody will ask for what was written
	}
	if in.Dirty.TakeUnplaced() {
		in.MarkDirty(wire.SetSize | wire.SetAtime)
	}
	if !in.Unflushed() {
		return
	}
	in.Dirty.AwaitCap()
	life := m.Sessions.Life
	in.Go("hand in", func(o *op.Op) {
		switch err := m.Need(o, in, nil, caps.FileWr); {
		case errors.Is(err, op.ErrClosed) || life != m.Sessions.Life: // an eviction has reported it
		case err == nil:
			m.Data.Flush(in)
			m.Report(in)
		default:
			in.Lose(loss.Entry{What: loss.Data, Bytes: uint64(m.Data.Drop(in)), Cause: err, By: in.WritersSince(0), Guards: true})
			in.Dirty.Abandon()
			in.Save()
			m.Env.Log.Warn().Err(err).Stringer("ino", in.Ino).Str("file", in.Path()).Uint64("size", in.Attr.Size).
				Msg("the rank does not know a file that was written to here: another host has removed it, or it is lost")
		}
	})
}

// reportBusy answers a repeated revoke. The rank gives it more time if it makes progress, or waits for
// a PG that does not serve.
func (m *Manager) reportBusy(in *inode.Inode) {
	pool := in.Layout.Pool
	pg, waits := m.Store.Waiting(func(obj wire.ObjectID) bool {
		ino, _, _ := wire.ParseDataObject(obj.Name)
		return obj.Pool == pool && ino == in.Ino
	})
	waits = waits && (in.Use.Writes()+in.Use.Reads() > 0 || in.Buffer != nil)
	progressed := in.Cap.TakeProgress()
	if (waits || progressed) && in.At.IsOpen() {
		in.At.Send(&wire.CapBusy{Ino: in.Ino, PG: pg, Progressed: progressed})
	}
}

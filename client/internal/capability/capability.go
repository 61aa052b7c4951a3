// Package capability applies the caps that ranks grant, carries out their revokes (revoke.go), and
// tells the ranks what the client holds, wants and has changed (update.go). The decisions are those
// of package capstate.
package capability

import (
	"sync"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/wire"
)

// Kernel is the kernel's cache, as far as it rests on caps.
type Kernel interface {
	// Revoking precedes the loss of bits, and reports whether Invalidate is needed. With mapped,
	// writes to a mapping must end.
	Revoking(in *inode.Inode, leaving caps.Bits, mapped bool) bool
	Invalidate(o *op.Op, in *inode.Inode, leaving caps.Bits, mapped bool)
	// NoteShared follows a change after which other hosts may outdate the kernel's pages or size.
	NoteShared(in *inode.Inode)
}

// Data is the buffered data of files.
type Data interface {
	Flush(in *inode.Inode)
	Drop(in *inode.Inode) (bytes int64)
}

// Cache decides which inodes stay cached.
type Cache interface {
	Drop(in *inode.Inode)
	Capped(in *inode.Inode)       // it has a cap
	LinksChanged(in *inode.Inode) // another host may have deleted an inode that the kernel knows
}

// Delegations keeps Fx of directories apart from the other bits.
type Delegations interface {
	// Filter removes Fx from m. It reports whether the rank must be told that it is not held.
	Filter(dir *inode.Inode, m *wire.Cap) (stale bool)
	End(dir *inode.Inode)
}

// Quotas counts files that are in use without a name.
type Quotas interface {
	MayBeUnlinked(in *inode.Inode) bool
	Join(in *inode.Inode, uncounted bool)
}

// Manager has the caps of one client.
type Manager struct {
	Env         *op.Env
	Sessions    *session.Set
	Inodes      *inode.Table
	Requests    *request.Sender
	Store       *objio.Store
	Usage       *usage.Meters
	DirtyExpire int64

	Kernel      Kernel
	Data        Data
	Cache       Cache
	Delegations Delegations
	Quotas      Quotas
	// Inline takes a message's inline data, and removes the bits that must then not be used.
	Inline func(in *inode.Inode, st *wire.InodeStat)

	revokes    revokes
	handOffs   handOffs
	firstSizes sync.Map // of a seeded bug
}

// ApplyStat takes what a reply from s shows of an inode.
func (m *Manager) ApplyStat(s *session.Session, in *inode.Inode, st *wire.InodeStat) {
	if !m.HeardAt(in, s) {
		if c := st.Cap; c != nil { // if that rank does own it, it must not wait for this client
			s.Release(st.Ino, c.ID, c.Mseq, c.Seq)
			s.FlushSoon()
		}
		return
	}
	before := in.Cap
	m.apply(in, st, false)
	if c := &in.Cap; c.Issued() != before.Issued() || c.Pending() != before.Pending() || c.MaxSize() != before.MaxSize() {
		in.Changed.Wake()
	}
}

// OnCap handles a grant, a revoke, a truncation, a write range or an export.
func (m *Manager) OnCap(o *op.Op, s *session.Session, msg *wire.CapGrant) {
	st, c := &msg.Stat, msg.Stat.Cap
	if c == nil {
		return
	}
	m.Sessions.RaiseBarrier(c.Barrier)
	if msg.Op == wire.CapExport {
		for _, ino := range append([]wire.Ino{st.Ino}, msg.With...) {
			m.Inodes.Visit(o, ino, func(in *inode.Inode) {
				if in.At == s && msg.To >= 0 && msg.To < wire.MaxRanks {
					m.MoveTo(in, m.Sessions.With(msg.To))
				}
			})
		}
		return
	}
	in := m.Inodes.Lock(o, st.Ino)
	released := in == nil || in.At != s || in.Cap.ID() == 0 && s.IsOpen() && msg.Op != wire.CapGrantOp
	switch {
	// An open file is never released, so a rank that speaks of its cap has it.
	case released && (in == nil || !in.Used() || !m.HeardAt(in, s)):
		s.Release(st.Ino, c.ID, c.Mseq, c.Seq) // the rank has ignored a release that crossed this message
		s.SendReleases()
		return
	case msg.Op == wire.CapRange:
		in.Cap.ExtendRange(c.MaxSize)
	case msg.Op == wire.CapRevoke && msg.Again && in.Cap.Revoking() && c.ID == in.Cap.ID() && c.Seq == in.Cap.Seq():
		m.reportBusy(in)
		return
	default:
		if in.Dir != nil {
			in.Dir.Shared = msg.Shared
		}
		if msg.Op == wire.CapRevoke && in.IsFile() {
			m.handOffs.revoked(in.Use.LastWrite(), m.Env.Now())
		}
		in.HideReplayed(st)
		m.apply(in, st, msg.Op == wire.CapRevoke)
	}
	in.Changed.Wake()
}

// apply takes attributes and a cap. owe: the rank waits for an update.
func (m *Manager) apply(in *inode.Inode, st *wire.InodeStat, owe bool) {
	defer in.Refreshed(in.Cap.Issued(), st)
	in.Merge(st)
	if st.Cap == nil {
		return
	}
	c := st.Cap
	in.Version = st.ContentVersion
	if owe || c.Keep != nil || c.Pending&caps.AnyWrite != 0 {
		in.SetKeep(c.Keep)
	}
	// A new rank must hear of a mapping, so that a snapshot includes its pages.
	owe = owe || c.ID != in.Cap.ID() && c.Pending != 0 && !c.Pending.Has(caps.FileWr) && in.Mapping.MayBeDirty()
	m.Inline(in, st)
	if in.Changes.AsyncTruncate() {
		c.Pending &^= wire.TruncateCaps
	}
	m.Sessions.RaiseBarrier(c.Barrier)
	if in.IsDir() && m.Delegations.Filter(in, c) {
		owe = true
	}
	if in.Cap.ID() == 0 && c.ID != 0 {
		in.At.Caps.Add(1)
	}
	if in.Cap.Region() != nil && c.Region == nil && c.Pending&(caps.FileRd|caps.FileWr) != 0 {
		m.Data.Flush(in) // there is some only after a failover to a rank without regions
	}
	added, duty := in.Cap.Apply(c, owe)
	if in.Mapping != nil && added.Has(caps.FileBuffer) {
		in.Mapping.GotFb()
	}
	if in.IsDir() && added.Has(caps.FileShared) {
		in.AsDir().Names.GainFs()
	}
	if c.Pending != 0 {
		in.Dirty.Placed()
	}
	in.PublishFs()
	m.Cache.Capped(in)
	m.watchReader(in)
	switch duty {
	case capstate.Settled:
		gotCaps(in)
	case capstate.Confirm:
		gotCaps(in)
		m.Update(in)
	case capstate.Revoke:
		m.revoke(in)
	}
}

// gotCaps makes the changes flushable that have waited for Fw.
func gotCaps(in *inode.Inode) {
	if in.Cap.Issued().Has(caps.FileWr) {
		in.Dirty.GotFw()
		if in.HasLateTime() {
			in.ApplyLateTime()
		}
	}
}

// HeardAt is MoveTo for a message that may be outdated, since those of two ranks have no order. No rank
// exports an inode before it has all caps back but p. So while the client has more, the owner stands.
func (m *Manager) HeardAt(in *inode.Inode, s *session.Session) bool {
	if in.At != s && in.Cap.ID() != 0 {
		held := in.Cap.Implemented() &^ caps.Pin
		if !in.Usable() {
			held &= caps.AnyWrite // the rank may have taken the others from a silent client
		}
		if held != 0 {
			return false
		}
	}
	m.MoveTo(in, s)
	return true
}

// MoveTo notes which rank owns in. The old rank's cap is void. An open file is opened at the new rank
// at once, which keeps a deleted file only for those who have done so.
func (m *Manager) MoveTo(in *inode.Inode, s *session.Session) {
	if in.At == s || in.Cap.ID() == 0 {
		in.At = s
		return
	}
	m.Void(in, true)
	m.Forget(in)
	in.At.CapEnded(in.Ino)
	in.At = s
	in.Changed.Wake()
	if in.Used() {
		m.Requests.Tell(&wire.Request{Op: wire.OpOpen, Ino: in.Ino, Want: in.Wanted()}, in)
	}
}

// Forget drops the record of the cap.
func (m *Manager) Forget(in *inode.Inode) {
	if in.Cap.ID() != 0 {
		in.At.Caps.Add(-1)
	}
	m.Delegations.End(in)
	in.Cap.Forget()
	in.Inline.Forbid()
	in.PublishFs()
	if in.Quota.Realm() != 0 && m.Quotas.MayBeUnlinked(in) {
		in.Activate() // a tick joins its quotas
	}
}

// Release queues the release of the cap, and returns how many the session has queued.
func (m *Manager) Release(in *inode.Inode) int {
	defer m.Forget(in)
	return in.At.Release(in.Ino, in.Cap.ID(), in.Cap.Mseq(), in.Cap.Seq())
}

// Void ends the trust in the kernel's pages and in names, after the session was not valid. With stale
// the rank may have taken back all caps that it needs no fence for (K2).
func (m *Manager) Void(in *inode.Inode, stale bool) {
	if stale {
		in.Cap.Drop(^(caps.AnyWrite | caps.Pin))
		in.MarkStale(^capstate.Guarded(in.Cap.Issued() & capstate.Exclusive))
		in.PublishFs()
	}
	in.Kernel.OutdatePages()
	m.noteShared(in)
	if in.Dir != nil {
		in.Dir.Names.LoseFs()
		in.Dir.Names.UnleaseAll()
	}
}

// Distrust ends the trust in what rests on bits: attributes, names and pages.
func (m *Manager) Distrust(in *inode.Inode, bits caps.Bits) {
	in.MarkStale(capstate.Guarded(bits))
	if d, now := in.Dir, m.Env.Now(); bits.Has(caps.FileShared) && d != nil {
		d.Names.LoseFs()
		d.Timeouts.FsRevoked(now)
		d.Regain.Lost(now)
	}
	if bits.Has(caps.FileCache) {
		in.Kernel.OutdatePages()
	}
	if bits.Has(caps.LinkShared) {
		m.Quotas.Join(in, false)
	}
	m.noteShared(in)
}

// GiveUp drops bits that nothing uses. The next update tells the rank.
func (m *Manager) GiveUp(in *inode.Inode, bits caps.Bits) {
	in.Cap.Drop(bits)
	in.Inline.Forbid()
	m.noteShared(in)
	if in.Cap.Implemented()&(caps.FileExcl|caps.FileShared) == 0 {
		in.MarkStale(wire.MaskFile)
	}
}

func (m *Manager) noteShared(in *inode.Inode) {
	in.Save()
	m.Kernel.NoteShared(in)
}

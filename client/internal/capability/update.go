package capability

import (
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// maxTickFlushes bounds what a file that stays open adds to a stalled journal. With so many flushes
// not yet durable, its size and times wait for fsync, close or a revoke.
const maxTickFlushes = 4

// flushable returns the size that an update may flush now. While data is buffered there is none, since
// a size ahead of its data would outlive a crash. But fsync insists, a writer that never pauses
// reports from time to time, and a stat needs the times. They get the size of the stored data.
func (m *Manager) flushable(in *inode.Inode) (size uint64, ok bool) {
	switch b := in.Buffer; {
	case !in.Dirty.Flushable():
	case b == nil || in.Cap.Implemented()&(caps.FileWr|caps.FileExcl|caps.FileBuffer) == 0:
		return in.Attr.Size, true
	case b.Insists() || in.Cap.Paused() || m.Env.Now()-in.Dirty.Since() >= m.DirtyExpire:
		return min(in.Attr.Size, b.TakeStoredSize()), true
	}
	return 0, false
}

// NewUpdate says which bits the client keeps and wants, with the dirty fields that may be flushed. The
// caller must send it before it unlocks in.
func (m *Manager) NewUpdate(in *inode.Inode) *wire.CapUpdate {
	c, d, a := &in.Cap, &in.Dirty, in.Attr
	u := &wire.CapUpdate{Ino: in.Ino, CapID: c.ID(), Seq: c.Applied(), Mseq: c.Mseq(), Retained: c.Implemented(), Wanted: in.Wanted()}
	u.Mapped = in.Mapping != nil
	if in.Delegated() {
		u.Retained |= caps.FileExcl
	}
	if mapping := in.Mapping; mapping != nil {
		u.Stores, u.Undrained = mapping.WriteBacks() > 0, mapping.TakeUndrained()
	}
	u.Claim = in.Use.Claim(u.Wanted)
	c.Report(u.Wanted)
	if u.Wanted != 0 {
		in.Activate() // a tick lowers it again
	}
	m.watchReader(in)
	if size, ok := m.flushable(in); ok {
		u.Dirty, u.Set, u.TruncSeq, u.TimeSeq = caps.FileWr, d.Mask(), in.TruncSeq, in.TimeSeq
		u.Attr = wire.SetAttr{Size: size, Mtime: a.Mtime, Ctime: a.Ctime, Atime: a.Atime}
		u.Appended = in.Use.Opens().Append > 0 && in.Buffer == nil && in.ObjectsShowSize()
		if size < a.Size {
			d.FlushStored(m.Env.Now())
		} else {
			d.FlushAll()
		}
	}
	u.Closed = in.Buffer == nil && in.Use.TakeClose()
	u.Writer = in.Use.Writer()
	if c.Paused() && d.Unsent() {
		u.BufferedSize = a.Size
	}
	if m.Env.Wrong.Has(wrong.SizeUnflushed) {
		m.hideGrowth(u)
	}
	if in.Dir != nil && !c.Implemented().Has(caps.FileShared) {
		u.Names = in.Dir.TakeLeaseRequests()
	}
	return u
}

// hideGrowth is a seeded bug: it flushes no size but the first that the file grew to.
func (m *Manager) hideGrowth(u *wire.CapUpdate) {
	size := u.BufferedSize
	if u.Set&wire.SetSize != 0 {
		size = max(size, u.Attr.Size)
	}
	if first, ok := m.firstSizes.Load(u.Ino); !ok && size != 0 {
		m.firstSizes.Store(u.Ino, size)
	} else if ok && first != size {
		u.Set, u.BufferedSize = u.Set&^wire.SetSize, 0
	}
}

// Update sends one, if the rank knows of a cap.
func (m *Manager) Update(in *inode.Inode) { m.askRange(in, 0) }

func (m *Manager) askRange(in *inode.Inode, size uint64) {
	c := &in.Cap
	if c.ID() == 0 || in.Borrowed() {
		return
	}
	u := m.NewUpdate(in)
	u.WantMax = size
	if in.At.IsOpen() {
		c.UpdateSent()
	} else {
		c.UpdateUnsent(size)
	}
	send(in, u, true)
}

// send follows NewUpdate. A flush is in the mount's state afterwards, so the inode's record no longer needs caps.
func send(in *inode.Inode, u *wire.CapUpdate, urgent bool) {
	in.At.SendUpdate(u, urgent)
	if u.Dirty != 0 {
		in.Save()
	}
}

// UpdateSoon sends an update that may wait for another message.
func (m *Manager) UpdateSoon(in *inode.Inode) { send(in, m.NewUpdate(in), false) }

// FlushDirty sends an update if fields are dirty.
func (m *Manager) FlushDirty(in *inode.Inode) {
	if in.Dirty.Unsent() {
		m.Update(in)
	}
}

// FlushRecoverable is FlushDirty for fields that the rank could find in the objects. The update waits
// for another message.
func (m *Manager) FlushRecoverable(in *inode.Inode) {
	if in.Dirty.Unsent() {
		in.At.SendRecoverable(m.NewUpdate(in))
	}
}

// Report sends an update if fields are dirty, or the wanted caps have changed.
func (m *Manager) Report(in *inode.Inode) {
	if in.Dirty.Unsent() || in.Wanted() != in.Cap.Reported() {
		m.Update(in)
	}
}

// EndWriting flushes what the last writer leaves and gives up the write caps, so that the next open
// elsewhere needs no revoke. That may wait for another message, unless others are likely to want the file.
func (m *Manager) EndWriting(in *inode.Inode) {
	if in.Use.Opens().Write == 0 && !in.ChangingData() && in.Buffer == nil {
		m.GiveUp(in, capstate.WriteBits)
	}
	awaited := !in.Alone() && m.handOffs.expected(m.Env.Now())
	if in.Cap.ID() != 0 && in.At.IsOpen() && !awaited {
		m.UpdateSoon(in)
	} else {
		m.Update(in)
	}
}

// Flushed notes that a flush is durable.
func (m *Manager) Flushed(o *op.Op, u *wire.CapUpdate) {
	m.Inodes.Visit(o, u.Ino, func(in *inode.Inode) {
		in.Dirty.FlushDurable()
		if u.Inline != nil {
			in.Inline.EndSend()
		}
		in.Save()
		in.Changed.Wake()
		in.Reconsider()
	})
}

// Resending fits a flush to the present cap, or marks it for a rank that knows of no cap.
func (m *Manager) Resending(u *wire.CapUpdate) {
	switch in := m.Inodes.Get(u.Ino); {
	case u.Replay:
		u.CapID, u.Seq, u.Mseq = 0, 0, 0
		if in != nil {
			in.Dirty.FlushReplayed()
		}
	case in != nil:
		u.CapID, u.Seq, u.Mseq = in.Cap.ID(), in.Cap.Applied(), in.Cap.Mseq()
		u.Retained |= in.Cap.Implemented() // a flush behind this one may need caps that were given up since
	}
}

// Tick flushes the fields that have been dirty for long, and lowers what is no longer wanted.
func (m *Manager) Tick(o *op.Op, now int64) {
	for in := range m.Inodes.Active.Each(o) {
		if in.At.IsOpen() {
			m.tick(in, now)
		}
	}
}

func (m *Manager) tick(in *inode.Inode, now int64) {
	if m.Quotas.MayBeUnlinked(in) { // after a failover or a migration, the quota's rank does not know it
		m.Quotas.Join(in, in.Quota.Unlinked())
	}
	d, age := &in.Dirty, m.DirtyExpire
	if in.Buffer == nil {
		age /= 2
	}
	if d.Flushes() >= maxTickFlushes {
		return
	}
	closed := in.Buffer == nil && in.Use.OwesClose() // watchers wait for that
	if due := d.Flushable(); due && now-d.Since() >= age || !due && (in.Wanted() != in.Cap.Reported() || closed) {
		m.Update(in)
	}
	// An open file that rests will want no caps before its next use.
	rests := now-max(in.Use.LastRead(), in.Use.LastWrite()) >= m.Inodes.WantedDelay && d.Flushes() == 0 &&
		!in.Mapping.MayBeDirty() && in.Wanted() == 0
	nothingToTell := !d.Unsent() && in.Buffer == nil && in.Cap.Reported() == 0
	unused := !in.Use.Opens().Any() || rests
	joinsQuotas := in.Quota.Realm() != 0 && m.Quotas.MayBeUnlinked(in)
	if nothingToTell && unused && !joinsQuotas {
		m.Inodes.Active.Remove(in)
		in.Reconsider()
	}
}

// watchReader tells the rank when a reader beside another host's writer has paused.
func (m *Manager) watchReader(in *inode.Inode) {
	if !in.Use.BeginWatch(&in.Cap) {
		return
	}
	time.AfterFunc(capstate.ReaderLinger, func() {
		in.Run("", func(*op.Op) {
			in.Use.EndWatch()
			switch {
			case m.Sessions.Closing || in.Removed() || !in.Cap.Reported().Has(caps.FileRd):
			case in.Wanted().Has(caps.FileRd):
				m.watchReader(in)
			default:
				m.Update(in)
			}
		})
	})
}

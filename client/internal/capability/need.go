package capability

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/wire"
)

// Need describes a wait for caps.
type Need struct {
	Bits   caps.Bits
	Range  extent.Range
	Handle *inode.Handle // may be nil
	// OwnsPage: the caller may own a page that a revoke's invalidation waits for.
	OwnsPage bool
	// ForPages: the wait also ends when a revoke waits for the kernel's pages (B1), since that revoke
	// still keeps other hosts out.
	ForPages bool
}

// Need waits until bits are issued and usable for the whole file. h may be nil.
func (m *Manager) Need(o *op.Op, in *inode.Inode, h *inode.Handle, bits caps.Bits) error {
	return m.Await(o, in, Need{Bits: bits, Range: extent.Whole, Handle: h})
}

// Await waits until a need is met.
func (m *Manager) Await(o *op.Op, in *inode.Inode, n Need) error {
	var probe *probe
	defer func() { probe.stop() }()
	writes := n.Bits&capstate.WriteBits != 0
	ask, askedAt, missed, isNew := true, uint32(0), false, uint64(1)
	for {
		if n.Handle != nil && n.Handle.Lost() != nil {
			return op.ErrLost
		}
		if !in.Cap.InRegion(n.Range) {
			ask = in.Use.MissedRegion(n.Range) || ask
			n.OwnsPage, missed = n.OwnsPage || !missed, true
		} else if in.Holds(n.Bits) && !in.Changes.EarlyTruncate() || n.ForPages && in.Kernel.Draining() {
			return nil
		}
		if (in.Cap.ID() == 0 || in.Borrowed()) && in.At.IsOpen() { // the first: after an eviction
			if err := m.Requests.Run(o, &wire.Request{Op: wire.OpOpen, Ino: in.Ino, Want: n.Bits | in.Wanted()}); err != nil {
				return err
			}
			continue
		}
		if probe == nil {
			probe = m.probe(in, n.Bits)
		} else if probe.err != nil {
			return probe.err
		}
		in.Use.Park(n.Bits)
		if n.OwnsPage {
			n.OwnsPage = false // once, or two writes would wake each other forever
			in.Changed.Wake()
		}
		changed := in.Changed.Next()
		if in.At.IsOpen() && in.Usable() && (ask || askedAt != in.Cap.Seq()) && !in.Cap.Revoking() {
			ask, askedAt = false, in.Cap.Seq()
			if n.Handle != nil && writes {
				in.Use.NoteWrite(m.Env.Now())
			}
			in.Activate()
			m.Update(in)
		}
		began := m.Env.Now()
		err := o.Wait(op.Reason{Kind: op.ForCaps, Rank: in.At.Rank, Ino: in.Ino, Bits: n.Bits &^ in.Cap.Issued()}, changed)
		m.Usage.Waited(in, usage.ActorOf(o), began, isNew)
		in.Use.Unpark(n.Bits)
		isNew = 0
		if err != nil {
			return err
		}
	}
}

// AdmitWrite waits until n bytes may be written at off: for Fw and a write range that reaches their
// end. An append also needs Fx, and begins at the true size. It returns the bytes to write.
func (m *Manager) AdmitWrite(o *op.Op, h *inode.Handle, off, n uint64, appends bool) (extent.Range, error) {
	in, c := h.Inode, &h.Inode.Cap
	need := Need{Bits: caps.FileWr, Range: extent.Between(off, off+n), Handle: h, OwnsPage: true}
	if appends {
		need.Bits, need.Range = need.Bits|caps.FileExcl, extent.Whole
	}
	for {
		err := m.Await(o, in, need)
		if appends {
			off = in.Attr.Size
		}
		switch end := off + n; {
		case err != nil:
		case appends && !in.IsFresh(wire.MaskFile):
			if err = m.Requests.Fetch(o, in, wire.MaskFile); err == nil && c.Issued().Has(need.Bits) {
				in.MarkFresh(wire.MaskFile) // it was asked for under Fx
			}
		case end > wire.MaxFileBytes:
			err = syscall.EFBIG // no range reaches there
		case end <= c.MaxSize():
			return extent.Between(off, end), nil
		default:
			if c.AskUpTo(end) {
				m.askRange(in, end)
			}
			err = in.Wait(o, op.ForRange)
		}
		if err != nil {
			return extent.Range{}, err
		}
	}
}

// KeepRangeAhead asks for a write range up to size, unless that is granted or asked for.
func (m *Manager) KeepRangeAhead(in *inode.Inode, size uint64) {
	if size = min(size, wire.MaxFileBytes); in.Cap.AskAhead(size) {
		m.askRange(in, size)
	}
}

// probeDelay is how long a wait for caps lasts before its probe is sent.
const probeDelay = 500 * time.Millisecond

// probe ends a wait for caps that will never come. The rank ignores a cap update for a file that the
// key may no longer use, but it answers an open with an error. A nil probe does nothing.
type probe struct {
	timer *time.Timer
	err   error // guarded by the inode's lock
}

func (m *Manager) probe(in *inode.Inode, bits caps.Bits) *probe {
	if !m.Sessions.Identity.Restricted() {
		return nil
	}
	p, r := &probe{}, &wire.Request{Op: wire.OpOpen, Ino: in.Ino}
	if bits&caps.AnyWrite != 0 {
		r.OpenFlags = syscall.O_WRONLY | syscall.O_APPEND // an append-only file allows these flags
	}
	p.timer = time.AfterFunc(probeDelay, func() {
		in.Run("check access", func(o *op.Op) {
			if err := m.Requests.Run(o, r); err == syscall.EACCES || err == syscall.EROFS || err == syscall.ESTALE {
				p.err = err
				in.Changed.Wake()
			}
		})
	})
	return p
}

func (p *probe) stop() {
	if p != nil {
		p.timer.Stop()
	}
}

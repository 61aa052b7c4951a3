// Package capstate is the client's side of the cap protocol for one inode, as pure functions: what
// is held, what a message obliges the client to do, and what it wants. Package capability acts on it.
package capstate

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

// Sets of caps.
const (
	// WriteBits cannot be given up before writes have ended.
	WriteBits = caps.FileWr | caps.FileBuffer | caps.FileExcl | caps.FileAppend | caps.FileLazy
	WantRead  = caps.FileShared | caps.FileCache | caps.FileRd | caps.AuthShared | caps.XattrShared
	WantWrite = caps.FileShared | caps.FileWr | caps.FileAppend | caps.AuthShared | caps.XattrShared
)

// Cap is the client's record of its cap on an inode.
type Cap struct {
	ID        uint64 // 0: there is none
	Mseq, Seq uint32 // of the last message
	Applied   uint32 // the last Seq whose obligations are met, which updates echo

	Granted     caps.Bits // by the last message
	Pending     caps.Bits // Granted, less what the client has dropped unasked
	Issued      caps.Bits // something new may start under these
	Implemented caps.Bits // something may still be using these
	Reported    caps.Bits // what the rank believes the client wants

	MaxSize, AskedSize uint64       // the write range, and the one that was asked for
	Region             *caps.Region // confines Fr and Fw

	Revoking    bool // a revoke is in progress
	Tapering    bool // it is storing the buffer while slowed writes go on
	Progressed  bool // data was stored since it began, or was last reported as busy
	Owed        bool // the rank waits for an update
	Unsent      bool // an update found no open session
	Surrendered bool // it was given back unasked while the kernel knew the inode
}

// Duty is what a message obliges the client to do.
type Duty uint8

// Duties.
const (
	Settled Duty = iota // nothing: the caps are in force
	Confirm             // the same, but the rank waits for an update
	Defer               // nothing: the revoke in progress will see the new caps
	Revoke              // stop using Leaving, then update
)

// Apply takes a rank's message. owe: it must be answered. added are the bits that are new.
func (c *Cap) Apply(m *wire.Cap, owe bool) (added caps.Bits, duty Duty) {
	if c.ID != m.ID {
		// The cap is new after a release, a stale session or a failover. What is in progress goes on,
		// and its bits are taken back like any others.
		*c = Cap{ID: m.ID, Implemented: c.Implemented, Issued: c.Issued, Pending: c.Pending, Revoking: c.Revoking,
			Owed: c.Owed, Region: c.Region}
	}
	if c.Mseq, c.Seq, c.Surrendered, c.MaxSize = m.Mseq, m.Seq, false, m.MaxSize; c.MaxSize < c.AskedSize {
		c.AskedSize = 0
	}
	if m.Pending&(caps.FileRd|caps.FileWr) != 0 {
		c.Region = m.Region
	}
	added = m.Pending &^ c.Pending
	switch c.Granted, c.Pending, c.Owed = m.Pending, m.Pending, c.Owed || owe; {
	case c.Revoking:
		return added, Defer
	case c.Leaving() != 0:
		c.Owed, duty = true, Revoke
		return added, duty
	case c.Owed:
		duty = Confirm
	}
	c.Settle()
	return added, duty
}

// Leaving are the bits that are in use and no longer granted.
func (c *Cap) Leaving() caps.Bits { return c.Implemented &^ c.Pending }

// Settle puts the pending bits in force.
func (c *Cap) Settle() {
	c.Issued, c.Implemented, c.Applied, c.Owed = c.Pending, c.Pending, c.Seq, false
}

// Drop gives up bits that nothing uses.
func (c *Cap) Drop(bits caps.Bits) {
	c.Implemented, c.Pending, c.Issued = c.Implemented&^bits, c.Pending&^bits, c.Issued&^bits
}

// CancelSurrender keeps a cap that a request needs before its release was sent. The rank still
// counts on the cap: it grants no lease for a name that Fs covers.
func (c *Cap) CancelSurrender() {
	if c.Revoking && c.Surrendered {
		c.Pending, c.Surrendered = c.Implemented, false
	}
}

// InRegion reports whether Fr and Fw, if they are held, apply to r.
func (c *Cap) InRegion(r extent.Range) bool {
	return c.Implemented&(caps.FileRd|caps.FileWr) == 0 || c.Region.Covers(r.Off, r.End)
}

// Paused reports whether this host is the writer, and keeps its buffer without Fw.
func (c *Cap) Paused() bool {
	return c.Implemented&(caps.FileBuffer|caps.FileWr|caps.FileExcl) == caps.FileBuffer
}

// Exclusive are the bits that keep the client's own copy of an attribute true.
const Exclusive = caps.AuthExcl | caps.LinkExcl | caps.XattrExcl | caps.FileExcl

// Guarded returns the groups of attributes for which bits has the shared or the exclusive bit.
func Guarded(bits caps.Bits) (groups wire.AttrMask) {
	for _, g := range [...]struct {
		mask wire.AttrMask
		bits caps.Bits
	}{
		{wire.MaskAuth, caps.AuthShared | caps.AuthExcl},
		{wire.MaskLink, caps.LinkShared | caps.LinkExcl},
		{wire.MaskXattr, caps.XattrShared | caps.XattrExcl},
		{wire.MaskFile, caps.FileShared | caps.FileExcl},
	} {
		if bits&g.bits != 0 {
			groups |= g.mask
		}
	}
	return groups
}

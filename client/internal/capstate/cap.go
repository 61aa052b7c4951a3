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

// Cap is the client's record of its cap on an inode. A bit leaves in three steps. It stops being
// pending when the rank revokes it or the client relinquishes it. It stops being issued, so that
// nothing new starts under it. It stops being implemented when nothing uses it any more.
type Cap struct {
	id        uint64
	mseq, seq uint32
	applied   uint32

	granted, pending, issued, implemented caps.Bits
	reported                              caps.Bits

	maxSize, askedSize uint64 // the write range, and the one that was asked for
	region             *caps.Region

	revoking    bool
	forced      bool // see ForceRevoke
	tapering    bool
	progressed  bool // data was stored since the revoke began, or was last reported as busy
	owed        bool // the rank waits for an update
	unsent      bool
	surrendered bool
}

// ForSnapshot returns the cap of a file in a snapshot, which no rank grants or revokes.
func ForSnapshot() Cap { return Cap{issued: caps.FileRd | caps.FileCache} }

// ID is the rank's number of the cap, or 0 if there is no cap.
func (c *Cap) ID() uint64 { return c.id }

// Mseq is the migration sequence number of the last message.
func (c *Cap) Mseq() uint32 { return c.mseq }

// Seq is the sequence number of the last message.
func (c *Cap) Seq() uint32 { return c.seq }

// Applied is the last Seq whose obligations are met. Updates echo it.
func (c *Cap) Applied() uint32 { return c.applied }

// Granted are the bits of the last message.
func (c *Cap) Granted() caps.Bits { return c.granted }

// Pending are the granted bits, less those that the client has given up unasked.
func (c *Cap) Pending() caps.Bits { return c.pending }

// Issued are the bits under which something new may start.
func (c *Cap) Issued() caps.Bits { return c.issued }

// Implemented are the bits that something may still be using.
func (c *Cap) Implemented() caps.Bits { return c.implemented }

// Region confines Fr and Fw. It is nil if they apply to the whole file.
func (c *Cap) Region() *caps.Region { return c.region }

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
	if c.id != m.ID {
		// The cap is new after a release, a stale session or a failover. What is in progress goes on,
		// and its bits are taken back like any others.
		*c = Cap{id: m.ID, implemented: c.implemented, issued: c.issued, pending: c.pending, revoking: c.revoking,
			owed: c.owed, region: c.region}
	}
	c.mseq, c.seq = m.Mseq, m.Seq
	c.surrendered = false
	c.maxSize = m.MaxSize
	if c.maxSize < c.askedSize {
		c.askedSize = 0
	}
	if m.Pending&(caps.FileRd|caps.FileWr) != 0 {
		c.region = m.Region
	}
	added = m.Pending &^ c.pending
	c.granted, c.pending = m.Pending, m.Pending
	c.owed = c.owed || owe
	forced := c.forced
	c.forced = false
	switch {
	case c.revoking:
		return added, Defer
	case c.Leaving() != 0 || forced:
		c.owed = true
		return added, Revoke
	case c.owed:
		duty = Confirm
	}
	c.Settle()
	return added, duty
}

// ForceRevoke makes the next Apply ask for the steps of a revoke even if no bit leaves. It is for the
// loss of a directory's Fx, which is kept apart.
func (c *Cap) ForceRevoke() { c.forced = true }

// Forget ends the cap. Only the fact that it was surrendered outlives it.
func (c *Cap) Forget() { *c = Cap{surrendered: c.surrendered} }

// InRegion reports whether Fr and Fw, if they are held, apply to r.
func (c *Cap) InRegion(r extent.Range) bool {
	return c.implemented&(caps.FileRd|caps.FileWr) == 0 || c.region.Covers(r.Off, r.End)
}

// Paused reports whether this host is the writer, and keeps its buffer without Fw.
func (c *Cap) Paused() bool {
	return c.implemented&(caps.FileBuffer|caps.FileWr|caps.FileExcl) == caps.FileBuffer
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

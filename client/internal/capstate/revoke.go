package capstate

import "github.com/capstan-fs/capstan/caps"

// This file has the ways in which bits leave a Cap.

// Leaving are the bits that are in use and no longer granted.
func (c *Cap) Leaving() caps.Bits { return c.implemented &^ c.pending }

// Settle puts the pending bits in force, which meets the obligations of the last message.
func (c *Cap) Settle() {
	c.issued, c.implemented = c.pending, c.pending
	c.applied = c.seq
	c.owed = false
}

// Drop gives up bits that nothing uses, in one step.
func (c *Cap) Drop(bits caps.Bits) {
	c.pending &^= bits
	c.issued &^= bits
	c.implemented &^= bits
}

// Withhold lets nothing new start under bits, because the caller is about to drop them.
func (c *Cap) Withhold(bits caps.Bits) { c.issued &^= bits }

// Reissue takes a Withhold back. A revoke that has begun since then decides instead.
func (c *Cap) Reissue() {
	if !c.revoking {
		c.issued = c.pending
	}
}

// Relinquish treats bits as revoked although the rank has not asked for them. It is the first step
// of capability.Manager.Relinquish.
func (c *Cap) Relinquish(bits caps.Bits) { c.pending &^= bits }

// Surrender relinquishes the whole cap of an inode that stays cached. It is the first step of
// capability.Manager.Surrender.
func (c *Cap) Surrender() {
	c.pending = 0
	c.surrendered = true
}

// CancelSurrender keeps a cap that a request needs before its release was sent. The rank still
// counts on the cap: it grants no lease for a name that Fs covers.
func (c *Cap) CancelSurrender() {
	if c.revoking && c.surrendered {
		c.pending = c.implemented
		c.surrendered = false
	}
}

// Inherit begins the record of an inode that the mount's previous process knew. The rank keeps only
// the caps of open files for a successor, so any other cap counts as surrendered.
func (c *Cap) Inherit(openFile bool) { c.surrendered = !openFile }

// Surrendered reports whether the cap was given back unasked while the kernel knew the inode.
func (c *Cap) Surrendered() bool { return c.surrendered }

// Revoking reports whether a revoke is in progress.
func (c *Cap) Revoking() bool { return c.revoking }

// BeginRevoke begins a revoke that has to wait. Nothing new starts under the leaving bits, except
// writes: the invalidation of the kernel's pages may wait for one.
func (c *Cap) BeginRevoke(leaving caps.Bits) {
	c.IssueOnly(c.pending | leaving&WriteBits)
	c.progressed = false
	c.revoking = true
}

// IssueOnly is a step of a revoke: nothing new starts under other bits. It never adds one.
func (c *Cap) IssueOnly(bits caps.Bits) { c.issued &= bits }

// EndRevoke follows when nothing uses the leaving bits. Settle or Forget comes next.
func (c *Cap) EndRevoke() { c.revoking = false }

// Tapering reports whether the revoke is storing the buffer while slowed writes go on.
func (c *Cap) Tapering() bool { return c.tapering }

// BeginTaper slows writes until EndTaper.
func (c *Cap) BeginTaper() { c.tapering = true }

// EndTaper ends that, if it has begun.
func (c *Cap) EndTaper() { c.tapering = false }

// NoteProgress records that data was stored, for which the rank gives a revoke more time.
func (c *Cap) NoteProgress() { c.progressed = true }

// TakeProgress reports whether data was stored since the revoke began, or since the last call.
func (c *Cap) TakeProgress() bool {
	progressed := c.progressed
	c.progressed = false
	return progressed
}

// IssueRevoked is a seeded bug: the cache goes on answering under bits that the rank has got back.
func (c *Cap) IssueRevoked(bits caps.Bits) { c.issued |= bits }

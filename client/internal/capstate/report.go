package capstate

import "github.com/capstan-fs/capstan/caps"

// This file has what the client has asked of the rank: wanted caps and the write range.

// Reported are the caps that the rank believes the client wants.
func (c *Cap) Reported() caps.Bits { return c.reported }

// Report records an update, whose wanted caps replace those that the rank knew of.
func (c *Cap) Report(wanted caps.Bits) { c.reported = wanted }

// Requested records an open or a create, whose wanted caps the rank adds to those that it knew of.
func (c *Cap) Requested(wanted caps.Bits) { c.reported |= wanted }

// ForgetReported follows a reconnect, so that the next tick reports the wanted caps again.
func (c *Cap) ForgetReported() { c.reported = 0 }

// Unsent reports whether the last update found no open session, and must be repeated.
func (c *Cap) Unsent() bool { return c.unsent }

// UpdateSent records an update for an open session. It supersedes one that was unsent.
func (c *Cap) UpdateSent() { c.unsent = false }

// UpdateUnsent records an update that found no open session. If it asked for a larger write range,
// the writer asks again when there is a session.
func (c *Cap) UpdateUnsent(wantedSize uint64) {
	c.unsent = true
	if wantedSize > c.maxSize {
		c.askedSize = 0
	}
}

// MaxSize is the end of the write range.
func (c *Cap) MaxSize() uint64 { return c.maxSize }

// ExtendRange takes the rank's answer to a request for a write range. It never shortens the range.
func (c *Cap) ExtendRange(size uint64) { c.maxSize = max(c.maxSize, size) }

// AskAhead reports whether to ask for a range up to size that no write needs yet. One such request is
// unanswered at a time.
func (c *Cap) AskAhead(size uint64) bool {
	if size <= c.maxSize || c.askedSize > c.maxSize || c.revoking {
		return false
	}
	c.askedSize = size
	return true
}

// AskUpTo reports whether a write up to end, beyond the range, is to ask for it: no earlier request
// reaches that far. The rank answers even while it revokes Fw.
func (c *Cap) AskUpTo(end uint64) bool {
	if c.askedSize >= end {
		return false
	}
	c.askedSize = end
	return true
}

package client

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// seededBugs holds the logic of the client's seeded bugs (internal/base/wrong). It exists only if a bug
// is selected; on nil, the hooks other than write do nothing. It is not an interface, because
// calls through one would move every request's Caller to the heap.
//
// Hooks that take a Caller run without Client.mu, all others with it.
type seededBugs struct {
	c      *Client
	set    wrong.Set
	writes uint64

	entries  staleCache[staleName, Entry] // Ino 0: ENOENT
	attrs    staleCache[wire.Ino, Attr]
	xattrs   staleCache[wire.Ino, []wire.KV]
	listings staleCache[wire.Ino, []wire.DirEntry]
}

func seedBugs(c *Client, set wrong.Set) *seededBugs {
	if set == 0 {
		return nil
	}
	return &seededBugs{c: c, set: set}
}

func (b *seededBugs) has(f wrong.Fault) bool { return b != nil && b.set.Has(f) }

// beforeMutation drops the stale answers: the bugs are those of a mount that sees its own changes
// and misses those of others.
func (b *seededBugs) beforeMutation() {
	if b != nil {
		b.entries, b.attrs, b.xattrs, b.listings, b.writes = nil, nil, nil, nil, 0
	}
}

// write wraps Client.writeData. It loses, misplaces or tears some writes.
func (b *seededBugs) write(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) (int, error) {
	c := b.c
	c.mu.Lock()
	b.attrs = nil
	b.writes++
	count, size := b.writes, f.in.attr.Size
	c.mu.Unlock()
	switch {
	case fl.FromMmap:
	case b.has(wrong.LostWrite) && !fl.Append && count%7 == 0:
		return len(data), nil
	case b.has(wrong.AppendOldEnd) && fl.Append:
		off, fl.Append = size, false
	case b.has(wrong.TornAppend) && fl.Append && len(data) > 1:
		half := len(data) / 2
		n, err := c.writeData(k, f, data[:half], 0, fl)
		if err != nil {
			return n, err
		}
		time.Sleep(200 * time.Microsecond) // let other appends in between
		m, err := c.writeData(k, f, data[half:], 0, fl)
		return n + m, err
	}
	return c.writeData(k, f, data, off, fl)
}

// beforeUnlink truncates a file that is about to lose its last link.
func (b *seededBugs) beforeUnlink(k *Caller, dir wire.Ino, name string) {
	if !b.has(wrong.UnlinkFrees) {
		return
	}
	e, err := b.c.Lookup(k, dir, name)
	if err != nil {
		return // the unlink reports it
	}
	defer b.c.Forget(e.Ino, 1)
	if e.Attr.Mode&syscall.S_IFMT == syscall.S_IFREG && e.Attr.Nlink == 1 {
		_, _ = b.c.Setattr(k, e.Ino, SetAttr{Set: wire.SetSize}) // the unlink proceeds either way
	}
}

// beforeRename unlinks the target, so that its name is missing for a moment.
func (b *seededBugs) beforeRename(k *Caller, dir wire.Ino, name string, flags uint32) {
	if b.has(wrong.RenameGap) && flags == 0 && b.c.Unlink(k, dir, name) == nil {
		time.Sleep(time.Millisecond)
	}
}

// beforeFlush removes from a cap update any size but the first that the file grew to.
func (b *seededBugs) beforeFlush(in *Inode, u *wire.CapUpdate) {
	if !b.has(wrong.SizeUnflushed) {
		return
	}
	size := u.BufferedSize
	if u.Set&wire.SetSize != 0 {
		size = max(size, u.Attr.Size)
	}
	if in.sizeSaid == 0 {
		in.sizeSaid = size
	} else if size != in.sizeSaid {
		u.Set, u.BufferedSize = u.Set&^wire.SetSize, 0
	}
}

// fakesRevoke acknowledges a revoke of read caps and keeps using them. It reports whether it did.
func (b *seededBugs) fakesRevoke(in *Inode, leaving caps.Bits) bool {
	if !b.has(wrong.StaleRead) || leaving&writeBits != 0 || in.cap.pending == 0 || in.isDir() {
		return false
	}
	b.c.finishRevoke(in)
	in.cap.issued |= leaving
	return true
}

// skipsLockCancel reports whether an interrupted lock request stays queued at the rank.
func (b *seededBugs) skipsLockCancel() bool { return b.has(wrong.InterruptLost) }

package client

import (
	"bytes"
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
	"github.com/capstan-fs/capstan/wire"
)

// A file changes in three ways, and each keeps the page bases true: past the page cache, through
// it, and by write-back of mapped pages.

// checkWrite applies the inode's flags to a write and removes the file's privileges. A write through
// the page cache may hold a page that a revoke waits for, so that one learns if it asks the rank.
func (c *Client) checkWrite(k *Caller, f *File, fl WriteFlags) error {
	in := f.in
	if m := in.mapping; m != nil && fl.Cached {
		const setID = syscall.S_ISUID | syscall.S_ISGID
		if in.cap.job && in.cap.implemented.Has(caps.AuthShared) && in.flags == 0 && in.attr.Mode&setID == 0 {
			return nil // the kernel has removed file capabilities itself
		}
		m.asking++
		defer func() { m.asking-- }()
		if in.paging.revoking {
			in.changed.wake()
		}
	}
	if err := c.permitWrite(k, f, fl); err != nil || fl.FromMmap {
		return err
	}
	return c.killFileCaps(k, f)
}

// pagesWaitForRank reports whether a revoke should leave the pages to their bases, because a write
// that may hold one waits for the rank.
func (in *Inode) pagesWaitForRank(m *mapping) bool {
	admitted := in.cap.issued.Has(caps.FileWr|caps.FileExcl) && in.usable()
	return in.parked > m.waiting && !admitted || m.asking > 0 && !m.hasBaseless() || in.waitsForRegion()
}

// writeWithPages writes the data of a write(), and keeps the kernel's pages and size in step.
func (c *Client) writeWithPages(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) error {
	in, end := f.in, off+uint64(len(data))
	write := func() error { return c.writeOut(k, f, data, off, fl.Append) }
	switch {
	case fl.Cached:
		err := c.throughPages(k, in, data, off, write)
		if fl.Append && in.attr.Size != end && in.mapping != nil { // O_APPEND set after the open
			in.mapping.bases.Outdate(0, EndOfFile)
			in.oldPages, in.behind = true, true
			c.dropPages(in, wholeFile)
		}
		return err
	case fl.Append:
		err := c.bypassPages(in, byteRange{min(off, in.attr.Size), EndOfFile}, write)
		if err == nil {
			c.appended(in, end)
		}
		return err
	}
	return c.bypassPages(in, byteRange{off, end}, write)
}

// bypassPages runs a change of r that does not pass the page cache. Earlier stores to a mapping
// are written back before it, and mappings show it afterwards. Not every kernel does that itself.
func (c *Client) bypassPages(in *Inode, r byteRange, change func() error) error {
	if m := in.mapping; m != nil {
		io := m.begin(r, false)
		defer m.end(io)
		if m.mayBeDirty() && (m.bases.Outdate(r.off, r.end) || m.hasBaseless()) {
			c.dropPagesBriefly(in, r)
		}
	}
	err := change()
	if c.pages.pager != nil && (in.pages || in.hasStalePages()) {
		if in.opens.rd > 0 {
			c.dropPagesBriefly(in, r)
		} else {
			in.oldPages = true
		}
	}
	return err
}

// throughPages runs a write whose data the kernel has copied into its pages. The kernel does not keep
// those pages locked (P2), so another thread may have dropped one and read its old content again.
func (c *Client) throughPages(k *Caller, in *Inode, data []byte, off uint64, write func() error) error {
	c.notePageFill(in)
	m := in.mapping
	if m == nil {
		return write()
	}
	io := m.begin(byteRange{off, off + uint64(len(data))}, false)
	defer m.end(io)
	var reread []byteRange
	for at, part := range pagebase.Split(off, data) {
		if end := at + uint64(len(part)); m.bases.ReadByOther(at, m.lastWrite, k.PID) {
			m.bases.Outdate(at, end)
			reread = append(reread, byteRange{at, end})
		} else if m.written += len(part); m.written > maxWrittenBases && m.mayLackBases() && !m.bases.Covers(at, part) {
			m.noteBaseless()
		} else {
			m.bases.Write(at, part, m.exclusive())
		}
	}
	c.evictBases(m, len(data))
	err := write()
	if err != nil {
		m.bases.Outdate(io.off, io.end)
	}
	for _, r := range reread {
		c.checkPage(m, r, data[r.off-off:r.end-off])
	}
	for _, r := range slices.Clone(io.raced) {
		c.dropPagesBriefly(in, byteRange{max(r.off, io.off), min(r.end, io.end)})
	}
	m.lastWrite = m.bases.Clock()
	return err
}

// checkPage finds out whether the cached page of r holds what was written to it, and drops it if not.
func (c *Client) checkPage(m *mapping, r byteRange, written []byte) {
	pager := c.pages.pager
	if pager == nil {
		return // unmounted
	}
	c.unlockFlush()
	cached := pager.Peek(m.in.ino, r.off, len(written))
	c.mu.Lock()
	switch {
	case len(cached) == 0:
		// The write itself may hold the page's lock until it is answered.
		m.in.oldPages = true
		c.dropPages(m.in, r)
	case bytes.Equal(cached, written):
		m.bases.WrittenBack(r.off, written)
	case bytes.HasPrefix(written, cached): // the rest is past the size that the kernel knows
		c.dropPages(m.in, r)
		m.in.oldPages = true
	default:
		c.dropPagesBriefly(m.in, r)
	}
}

// writeBack takes pages that were dirtied through a mapping.
func (c *Client) writeBack(k *Caller, in *Inode, data []byte, off uint64) error {
	m := in.mapping
	if m == nil {
		c.notePageFill(in)
		_, err := c.writePages(k, in, data, off)
		return err
	}
	in.lastWr = c.now()
	m.waiting++
	err := c.needForPages(k, in, caps.FileWr)
	m.waiting--
	if err != nil {
		return err
	}
	if m.lost() && !m.bases.Covers(off, data) {
		c.dataLost(in, uint64(len(data)), ErrLost)
		return ErrLost
	}
	in.nwr++ // the changes are valid for the caps of this moment
	defer func() {
		m.writeBacks++
		if in.nwr--; in.nwr == 0 {
			in.changed.wake()
		}
	}()
	if off >= in.attr.Size {
		return nil // bytes past the end would come to light when the file grows
	}
	for _, s := range in.spans(off, min(uint64(len(data)), in.attr.Size-off)) {
		at, part := off+s.at, data[s.at:s.at+s.len]
		if err := c.writeChanges(k, in, at, s, m.bases.Changes(at, part, m.exclusive())); err != nil {
			return err
		}
		m.bases.WrittenBack(at, part)
	}
	return nil
}

// writeChanges writes the changes of s, which lies at off in the file.
func (c *Client) writeChanges(k *Caller, in *Inode, off uint64, s span, changes pagebase.Changes) error {
	if changes.AtMost(1) || c.mayBuffer(in) && changes.AtMost(wire.MaxObjOps) {
		for at, run := range changes.Runs() {
			if _, err := c.writePages(k, in, run, off+at); err != nil {
				return err
			}
		}
		return nil
	}
	release, err := c.takeRoom(k, in, off, s)
	if err != nil {
		return err
	}
	defer release()
	for in.unborn() || in.holds(off, off+s.len) {
		c.flushData(in)
		k.why = in.stored()
		if err := c.await(k, in.changed.wait()); err != nil {
			return err
		}
	}
	gen := c.gen
	err = storeChanges(s, changes, func(ops ...wire.ObjOp) ([]wire.ObjResult, error) {
		res, err := c.callObjects(k, in, []uint64{s.index}, func(uint64) []wire.ObjOp { return ops })
		if gen != c.gen {
			return nil, ErrLost
		}
		if err != nil {
			return nil, err
		}
		return res[0], nil
	})
	in.blocks.forget()
	if err == nil {
		c.storedPages(in, off, off+s.len)
	}
	return err
}

// mergeAttempts is how often scattered changes are merged with an object that others keep changing.
const mergeAttempts = 8

// storeChanges writes changes to their object through call. More runs than fit into one vector are
// merged with the object's content and written on condition that its version is the same.
func storeChanges(s span, changes pagebase.Changes, call func(...wire.ObjOp) ([]wire.ObjResult, error)) error {
	write := func(at uint64, data []byte) wire.ObjOp {
		return wire.ObjOp{Kind: wire.ObjWrite, Off: s.off + at, Len: uint64(len(data)), DataLen: uint32(len(data)), Data: data}
	}
	for try := 0; try < mergeAttempts && !changes.AtMost(wire.MaxObjOps); try++ {
		res, err := call(wire.ObjOp{Kind: wire.ObjStat}, wire.ObjOp{Kind: wire.ObjRead, Off: s.off, Len: s.len})
		if err != nil {
			return err
		}
		if len(res) < 2 {
			res = make([]wire.ObjResult, 2) // an absent object has version 0
		}
		_, err = call(wire.ObjOp{Kind: wire.ObjAssertVersion, AssertN: res[0].Version}, write(0, changes.Over(res[1].Data)))
		if !errors.Is(err, syscall.ERANGE) {
			return err
		}
	}
	var ops []wire.ObjOp
	for at, run := range changes.Runs() {
		if len(ops) == wire.MaxObjOps {
			if _, err := call(ops...); err != nil {
				return err
			}
			ops = nil
		}
		ops = append(ops, write(at, bytes.Clone(run)))
	}
	_, err := call(ops...)
	return err
}

// storedPages records the time of a write-back that has reached the OSDs.
func (c *Client) storedPages(in *Inode, off, end uint64) {
	switch {
	case in.cap.implemented&caps.FileWr != 0:
		c.wrote(in, off, end)
	case in.cap.id != 0:
		// The time can only be flushed under Fw. Asking for it also makes others drop their pages.
		in.storedLate(wire.TimeOf(time.Now()))
		c.dirty[in] = struct{}{}
	}
}

// growMapped extends a file under Fx if it has pages without a base, and reports whether it did. The
// rank would take Fb away for a truncation, and the kernel writes no page back during one (F4).
func (c *Client) growMapped(k *Caller, in *Inode, s SetAttr) (bool, error) {
	const implied = wire.SetMtimeNow | wire.SetKillSuid
	size := s.Attr.Size
	if !in.mapping.hasBaseless() || s.Set&^implied != wire.SetSize || size < in.attr.Size || in.flags != 0 ||
		!in.cap.issued.Has(caps.FileExcl|caps.FileWr) || in.attr.Mode&(syscall.S_ISUID|syscall.S_ISGID) != 0 {
		return false, nil
	}
	if _, err := c.admit(k, &File{in: in, gen: c.gen}, &size, 0, false); err != nil {
		return false, err
	}
	in.blocks.forget()
	c.wrote(in, size, size)
	in.saveSetAttrs()
	return true, nil
}

package client

import (
	"cmp"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// The client's duty on REVOKE (4.5). The order is forced by what the kernel locks: pages are
// invalidated only when some may be dirty and w, b, x or c goes, and then while WRITEs are still admitted, because
// the invalidation waits for a folio that a partial WRITE owns (F1, B1). An answer is sent
// from the completion of the steps, never from their start.

// revoke begins to give up implemented &^ pending. The lock is held.
func (c *Client) revoke(in *Inode) {
	r := &in.cap
	leaving := r.implemented &^ r.pending
	if c.bugs.fakesRevoke(in, leaving) {
		return
	}
	c.keepNames(in, leaving)
	c.lose(in, leaving)
	long := in.endsWriting(leaving)
	drain := long && in.nwr > 0 || in.nrd > 0 && leaving&caps.FileRd != 0
	flush := in.endsBuffering(leaving)
	kernel := c.notifier != nil && (in.attrUntil > c.now() || in.known && (long && in.mayBeMapped() ||
		leaving&caps.FileShared != 0 && c.bareNames(in)))
	if !drain && !flush && !kernel && !c.showsOldOwner(in, leaving) {
		c.finishRevoke(in) // neither we nor the kernel hold anything on the strength of these bits
		return
	}
	r.issued &= r.pending | leaving&writeBits
	r.job, in.jobAt = true, time.Now()
	c.revoking[in] = struct{}{}
	c.ref(in)
	go c.runRevoke(in)
}

// lose ends the trust that rests on bits: attributes, names, pages.
func (c *Client) lose(in *Inode, leaving caps.Bits) {
	for _, g := range groups {
		if leaving&(g.shared|g.excl) != 0 {
			in.fresh &^= g.mask
		}
	}
	if leaving&caps.FileShared != 0 && in.dir != nil {
		in.dir.gen++
		in.dir.listing, in.dir.complete = nil, false
		in.dir.told.taken = in.c.now()
		in.dir.regain.lost(in.dir.told.taken)
	}
	if leaving&caps.FileCache != 0 && in.pages {
		in.oldPages = true
	}
	if leaving&caps.LinkShared != 0 {
		c.joinQuotas(in, false)
	}
	c.noteShared(in)
}

// finishRevoke is step 5: the answer, with the dirty fields in the same message.
func (c *Client) finishRevoke(in *Inode) {
	r := &in.cap
	if r.pending == 0 {
		// Not even p: a new rank could not place what we declared. It knows of no cap, so that
		// nothing may be asked of it by this one; dirty fields wait for another.
		in.at.releases = append(in.at.releases, wire.ReleasedCap{Ino: in.ino, CapID: r.id, Mseq: r.mseq, IssueSeq: r.seq})
		in.at.sendReleases()
		in.noCap()
		in.changed.wake()
		if in.attr.Nlink == 0 && in.opens == (opens{}) {
			return // it has been removed, and nobody will ask for what was written
		}
		if in.unplaced { // what was flushed found no file either
			in.unplaced = false
			in.dirtySet |= wire.SetSize | wire.SetAtime
			c.makeDirty(in)
		}
		if in.dirty || in.buf != nil || in.late != (wire.Time{}) {
			c.handInAnew(in)
		}
		return
	}
	nlinkUnsure := r.implemented&^r.pending&caps.LinkShared != 0
	r.issued, r.implemented = r.pending, r.pending
	r.applied = r.seq
	r.owed = false
	c.lateTimes(in)
	if nlinkUnsure && in.refs == 0 && in != c.root {
		// Somebody links or unlinks it, perhaps for the last time. Nobody here has it open:
		// let it go, so that its space does not wait for us.
		if in.nlookup == 0 && !in.dirty && in.buf == nil && in.flushing == 0 {
			c.drop(in) // the RELEASE is the answer
			in.at.sendReleases()
			return
		}
		if !in.isDir() {
			c.prune(in.ino)
			c.checkLinksSoon(in.ino)
		}
	} else if nlinkUnsure {
		in.unlinked = true // perhaps, and somebody has it open
	}
	c.update(in, 0)
}

// runRevoke works a revoke off; further narrowing ones that come meanwhile are taken along.
func (c *Client) runRevoke(in *Inode) {
	r := &in.cap
	c.mu.Lock()
	for {
		target := r.pending
		leaving := r.implemented &^ target
		c.lose(in, leaving)
		long := in.endsWriting(leaving)
		r.issued &= target | leaving&writeBits
		n := c.notifier
		switch {
		case n == nil:
		case in.known && long && in.mayBeMapped():
			c.invalidatePages(in, n)
		case in.attrUntil > c.now():
			in.attrUntil = 0
			c.voidAttrs(in)
		}
		if leaving&caps.FileShared != 0 && c.bareNames(in) {
			c.expire(in, c.unleased(in))
		}
		c.expireOldOwner(in, leaving)
		r.issued &= target // step 2: no new use
		for r.pending == target {
			flush := long && in.nwr == 0 && in.endsBuffering(leaving)
			if flush {
				c.flushData(in) // step 4: nobody adds to it any more
			} else if !(long && in.nwr > 0 || leaving&caps.FileRd != 0 && in.nrd > 0) {
				break
			}
			ch := in.changed.wait()
			c.unlockFlush()
			select {
			case <-ch:
			case <-c.closed:
				return
			}
			c.mu.Lock()
		}
		if r.pending == target {
			break
		}
	}
	r.job = false
	delete(c.revoking, in)
	c.finishRevoke(in)
	in.changed.wake()
	c.unref(in)
	c.unlockFlush()
}

// mayBeMapped: a mapping may hold dirty pages. Without pages there are none, and then nothing
// is invalidated: a notification, even one that finds no page, makes the kernel ignore the
// attributes in the answer to a GETATTR under way, and it is our own GETATTR that most often
// takes w from us (lseek(SEEK_END) beside another host's writer went by the old size for ever).
func (in *Inode) mayBeMapped() bool { return in.opens.rw > 0 && in.pages || in.mapping.mayBeDirty() }

// endsWriting reports whether writes, those to a mapping included, must end before bits are given up.
func (in *Inode) endsWriting(leaving caps.Bits) bool {
	return !in.isDir() && leaving&writeBits != 0 || leaving.Has(caps.FileCache) && in.mapping.mayBeDirty()
}

// invalidatePages is step 1: dirty mmap pages come back as WRITE_CACHE, which is served. It
// is not waited for while a request of this inode that may own a folio waits for the rank:
// our own SETATTR(size) (B12, but see truncate.go), or a WRITE whose bits are not there. Reads stay right either
// way: without s and c the next one asks for attributes first (F9) and finds oldPages.
func (c *Client) invalidatePages(in *Inode, n Notifier) {
	in.attrUntil = 0
	if in.pages {
		in.oldPages = true
	}
	ino, m := in.ino, cmp.Or(in.mapping, &mapping{})
	done, written := c.dropPages(in, wholeFile), m.writeBacks
	in.paging.revoking = true
	defer func() { in.paging.revoking = false }()
	in.changed.wake()
	// A page READ waits for nobody now and a WRITE is admitted; the bound is against a kernel
	// that locks more than we know of.
	limit := time.NewTimer(dropLimit)
	defer limit.Stop()
	for (in.cutting == 0 || m.revokeAwaitsTruncate()) && !in.pagesWaitForRank(m) {
		ch := in.changed.wait()
		c.unlockFlush()
		select {
		case <-done:
			c.mu.Lock()
			return
		case <-ch:
			c.mu.Lock()
		case <-limit.C:
			c.mu.Lock()
			if m.hasBaseless() && (m.writeBacks > written || in.nwr > 0) {
				written = m.writeBacks
				limit.Reset(dropLimit)
				continue
			}
			m.baselessGen = 0
			c.log.Warn().Stringer("ino", ino).Msg("page invalidation is stuck in the kernel; the revoke goes on without it")
			return
		case <-c.closed:
			c.mu.Lock()
			return
		}
	}
	c.unlockFlush()
	n.Attrs(ino)
	c.mu.Lock()
}

// onLeaseRevoke gives up one name, after the kernel has: the ack is sent from the completion
// of that.
func (c *Client) onLeaseRevoke(s *session, m *wire.LeaseRevoke) {
	ack := &wire.LeaseAck{Dir: m.Dir, Name: m.Name, Seq: m.Seq}
	in := c.directory(m.Dir)
	if in == nil || in.dir == nil {
		s.send(0, ack)
		return
	}
	in.dir.told.taken, in.dir.told.unleased = c.now(), c.now()
	in.dir.unlease(m.Name)
	if t := &in.dir.told; c.namer == nil || t.until[m.Name] == 0 && t.leaving[m.Name] == 0 {
		s.send(0, ack)
		return
	}
	gen := s.linkGen
	c.ref(in)
	go func() {
		c.mu.Lock()
		c.expire(in, func(name string) bool { return name == m.Name })
		// A REVOKE of Fs that came meanwhile kept the name under this very lease (keepNames): the rank
		// gives no other before it has the ack.
		in.dir.unlease(m.Name)
		c.unref(in)
		if gen == s.linkGen { // another rank has not asked
			s.send(0, ack)
		}
		c.unlockFlush()
	}()
}

// unleased are the names that no lease covers.
func (c *Client) unleased(dir *Inode) func(string) bool {
	now := c.now()
	return func(name string) bool {
		e := dir.dir.names[name]
		return e == nil || e.lease <= now
	}
}

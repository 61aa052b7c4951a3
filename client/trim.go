package client

import (
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// maybeIdle lets go of an inode that nobody uses: at once when its last name is gone, so
// that the rank can purge it, else when newer idle ones push it out.
func (c *Client) maybeIdle(in *Inode) {
	if in.refs > 0 || in == c.root || c.inodes[in.ino] != in {
		return
	}
	if in.nlookup > 0 {
		if in.cap.id != 0 {
			c.byKernel.push(in)
		}
		if in.mayBeDeleted() {
			c.checkLinksSoon(in.ino)
		}
		if in.unlinked && !in.isDir() {
			in.unlinked = false
			c.prune(in.ino)
		}
		return
	}
	if in.ever&wire.MaskLink != 0 && in.attr.Nlink == 0 && !in.cap.job && !c.discardUnlinked(in) {
		return
	}
	if in.unsettled() {
		return
	}
	if in.ever&wire.MaskLink != 0 && in.attr.Nlink == 0 || in.cap.id == 0 {
		c.drop(in)
		return
	}
	if !in.isDir() && in.cap.implemented&caps.LinkShared == 0 { // others may have unlinked it: its space waits for us
		c.drop(in)
		in.at.flushSoon()
		return
	}
	c.idle.push(in)
	for c.idle.n > c.cfg.MaxIdle {
		c.drop(c.idle.first())
	}
}

// unsettled reports whether the store or the rank has yet to receive something of in.
func (in *Inode) unsettled() bool {
	return in.buf != nil || in.dirty || in.late != (wire.Time{}) || in.flushing > 0 || in.cap.job
}

// drop forgets an inode and queues the release of its cap.
func (c *Client) drop(in *Inode) {
	c.sendAtimeOf(in)
	in.unlist()
	delete(c.inodes, in.ino)
	c.tickets.forget(in.ino)
	c.uncacheInline(in)
	in.dropSaved()
	c.dropParts(in)
	if in.dir != nil {
		for _, e := range in.dir.names {
			e.unlist()
		}
	}
	delete(c.dirty, in)
	delete(c.linkChecks.due, in.ino)
	delete(c.toldDirs, in)
	if in.cap.id != 0 {
		s := in.at
		s.releases = append(s.releases, wire.ReleasedCap{Ino: in.ino, CapID: in.cap.id, Mseq: in.cap.mseq, IssueSeq: in.cap.seq})
		in.noCap()
		if len(s.releases) >= 64 {
			s.sendReleases()
		} else if in.attr.Nlink == 0 {
			s.flushSoon() // the rank waits with purging it
		}
	}
}

// releasesPerMessage keeps the rank's step short.
const releasesPerMessage = 256

func (s *session) sendReleases() {
	if len(s.releases) == 0 || s.state != sessOpen {
		return
	}
	for some := range slices.Chunk(s.releases, releasesPerMessage) {
		s.send(0, &wire.CapRelease{Caps: some})
	}
	s.releases = nil
}

// Forget takes back n references of the kernel.
func (c *Client) Forget(ino wire.Ino, n uint64) {
	c.mu.Lock()
	if in := c.inodes[ino]; in != nil {
		in.nlookup -= min(n, in.nlookup)
		in.save()
		if in.nlookup == 0 {
			in.known, in.attrUntil, in.pages, in.oldPages, in.shownBy = false, 0, false, false, nil
			c.maybeIdle(in)
		}
	}
	c.unlockFlush()
}

// prune asks the kernel to forget inodes that nobody has open.
func (c *Client) prune(inos ...wire.Ino) {
	if nt := c.notifier; nt != nil && len(inos) > 0 {
		go func() {
			for _, i := range inos {
				nt.Prune(i)
			}
		}()
	}
}

// lruList is a list of inodes, the one that was used least recently first. An inode is in one
// list at most: while somebody here uses it in none, so that it comes to the end of one after.
type lruList struct {
	head Inode
	n    int
}

func (l *lruList) init() { l.head.lruNext, l.head.lruPrev = &l.head, &l.head }

// push puts in behind all others.
func (l *lruList) push(in *Inode) {
	in.unlist()
	p := l.head.lruPrev
	p.lruNext, in.lruPrev = in, p
	in.lruNext, l.head.lruPrev = &l.head, in
	in.lru = l
	l.n++
}

// unlist takes in out of the list that it is in, if any.
func (in *Inode) unlist() {
	if in.lru == nil {
		return
	}
	in.lruPrev.lruNext, in.lruNext.lruPrev = in.lruNext, in.lruPrev
	in.lruNext, in.lruPrev = nil, nil
	in.lru.n--
	in.lru = nil
}

func (l *lruList) first() *Inode { return l.head.lruNext }

// heldFrom yields the inodes with a cap from s, oldest first. The caller may unlist or push each.
func (l *lruList) heldFrom(s *session) iter.Seq[*Inode] {
	return func(yield func(*Inode) bool) {
		for in, left := l.first(), l.n; left > 0; left-- {
			next := in.lruNext
			if in.cap.id != 0 && in.at == s && !yield(in) {
				return
			}
			in = next
		}
	}
}

package client

import (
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
		if !in.isDir() {
			c.byKernel.push(in)
			if in.unlinked {
				in.unlinked = false
				c.prune(in.ino)
			}
		}
		return
	}
	if in.ever&wire.MaskLink != 0 && in.attr.Nlink == 0 && !in.cap.job && !c.discardUnlinked(in) {
		return
	}
	if in.buf != nil || in.dirty || in.late != (wire.Time{}) || in.flushing > 0 || in.cap.job {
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

// drop forgets an inode and queues the release of its cap.
func (c *Client) drop(in *Inode) {
	in.unlist()
	delete(c.inodes, in.ino)
	c.dropParts(in)
	delete(c.dirty, in)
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

func (s *session) sendReleases() {
	if len(s.releases) == 0 || s.state != sessOpen {
		return
	}
	s.send(0, &wire.CapRelease{Caps: s.releases})
	s.releases = nil
}

// Forget takes back n references of the kernel.
func (c *Client) Forget(ino wire.Ino, n uint64) {
	c.mu.Lock()
	if in := c.inodes[ino]; in != nil {
		in.nlookup -= min(n, in.nlookup)
		if in.nlookup == 0 {
			in.known, in.attrUntil, in.pages, in.oldPages, in.shownBy = false, 0, false, false, nil
			c.maybeIdle(in)
		}
	}
	c.unlockFlush()
}

// capsOf counts the caps that the rank of s has given.
func (c *Client) capsOf(s *session) (n int) {
	for _, in := range c.inodes {
		if in.cap.id != 0 && in.at == s {
			n++
		}
	}
	return n
}

// onRecall trims idle inodes to what the rank would like, and asks the kernel for more: those that
// were used least recently, of both.
func (c *Client) onRecall(s *session, m *wire.Recall) {
	n := c.ncaps
	if len(c.sessions) > 1 {
		n = c.capsOf(s)
	}
	for left := c.idle.n; left > 0 && n > int(m.Max); left-- {
		in := c.idle.first()
		if in.at != s {
			c.idle.push(in) // of another rank, which has not asked
			continue
		}
		if in.cap.id != 0 {
			n--
		}
		c.drop(in)
	}
	if n <= int(m.Max) || c.notifier == nil {
		return
	}
	var inos []wire.Ino
	for left := c.byKernel.n; left > 0 && n > int(m.Max); left-- {
		in := c.byKernel.first()
		c.byKernel.push(in) // the kernel may refuse: another is asked for next time
		if in.cap.id != 0 && in.at == s {
			inos = append(inos, in.ino)
			n--
		}
	}
	c.prune(inos...)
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

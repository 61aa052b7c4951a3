package client

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel does not say when a file is mapped or a page becomes dirty. So while a file is open for
// reading and writing, every page that the kernel gets has its base recorded here, and write-back
// writes what differs from the base (pagewrite.go).

// Pager is a Notifier with finer control of the page cache. Calls come without the client's lock.
type Pager interface {
	// DropPages writes back and drops the pages of [off, end). It blocks like Notifier.Pages, and
	// returns when the write-back has been answered.
	DropPages(ino wire.Ino, off, end uint64)
	// Peek returns n bytes of one cached page without taking its lock, or nil if it is not cached.
	Peek(ino wire.Ino, off uint64, n int) []byte
	// Refresh makes the kernel adopt the cached size of a file, and calls SizeAdopted. The name is
	// empty since 0.3.0, which stands for the inode itself: an open file may have no name.
	Refresh(ino wire.Ino, name string) error
	// Policy says which handles may use the page cache.
	Policy() CachePolicy
}

// CachePolicy says which handles use the kernel's page cache.
type CachePolicy uint8

// Cache policies.
const (
	// CacheReaders is for read-only handles of a file that no other host writes.
	CacheReaders CachePolicy = iota
	// CacheLargeFiles adds read-write handles of such a file, if it has minCachedSize bytes.
	CacheLargeFiles
	// CacheMappable is for every handle that can be mapped, on kernels that map no direct handle.
	CacheMappable
)

const (
	// minCachedSize leaves new and small files direct: they gain little from the page cache.
	minCachedSize = 128 << 10
	// minBaseBytes is the least limit for page bases, which otherwise is dirty_max.
	minBaseBytes = 8 << 20
	// maxWrittenBases is how much is written through the page cache before a sole user stops copying it.
	maxWrittenBases = 1 << 20
	// dropLimit ends the wait for an invalidation that makes no progress.
	dropLimit = 3 * time.Second
)

// pageCache is what a mount knows of the kernel's pages; guarded by Client.mu.
type pageCache struct {
	pager Pager // nil: there is no kernel
	bases pagebase.Cache[*mapping]
	// shared are the open files that a file lock has to bring up to date (pagesync.go).
	shared map[*Inode]struct{}
	ends   map[*Inode]*endRefreshes // under way
}

// mapping is the state of a file that is open for reading and writing, and so may be mapped.
type mapping struct {
	in    *Inode
	bases pagebase.File[*mapping]
	epoch pagebase.Epoch // rises when Fb is granted
	ios   []*pageIO

	fills, flushed uint64 // pages were filled so often, and of these so many dropped again
	written        int    // bytes through the page cache
	writeBacks     uint64
	lastWrite      uint64 // clock of bases when the last write through the page cache ended

	// Current bases are evicted without their pages, which then must not outlive Fb.
	baseless    uint64 // fills at the last such eviction
	baselessGen uint64 // Client.gen then; 0: they have outlived it

	keepsData bool // the truncation in progress is not to size 0

	waiting int // write-backs that wait for Fw
	asking  int // writes through the page cache whose permission check waits for the rank
}

// pageIO is a READ into the page cache, or a change of the file, in progress.
type pageIO struct {
	byteRange
	read  bool
	raced []byteRange // of overlapping operations of the other sort
}

type byteRange struct{ off, end uint64 }

func (r byteRange) overlaps(o byteRange) bool { return r.off < o.end && o.off < r.end }

func (m *mapping) mayBeDirty() bool  { return m != nil && m.fills > m.flushed }
func (m *mapping) hasBaseless() bool { return m != nil && m.baseless > m.flushed }

func (m *mapping) mayLackBases() bool { return m.exclusive() != 0 && !m.in.cap.job && !m.lost() }
func (m *mapping) noteBaseless()      { m.baseless, m.baselessGen = m.fills, m.in.c.gen }

// lost reports whether pages without a base have outlived Fb.
func (m *mapping) lost() bool { return m.hasBaseless() && m.baselessGen != m.in.c.gen }

// exclusive returns the present epoch, or 0 if other hosts may change the file.
func (m *mapping) exclusive() pagebase.Epoch {
	if !m.in.cap.issued.Has(caps.FileBuffer) {
		return 0
	}
	return m.epoch
}

func (m *mapping) begin(r byteRange, read bool) *pageIO {
	io := &pageIO{byteRange: r, read: read}
	for _, other := range m.ios {
		if other.read != read && other.overlaps(r) {
			io.raced, other.raced = append(io.raced, other.byteRange), append(other.raced, r)
		}
	}
	m.ios = append(m.ios, io)
	return io
}

func (m *mapping) end(io *pageIO) {
	m.ios = slices.DeleteFunc(m.ios, func(x *pageIO) bool { return x == io })
}

func (c *Client) cachePolicy() CachePolicy {
	if c.pages.pager == nil {
		return CacheReaders
	}
	return c.pages.pager.Policy()
}

// choosePageCache decides how a new handle of a regular file uses the page cache. The kernel fixes
// that at open (F8). Appends are direct, because the page cache splits a write at page boundaries.
func (c *Client) choosePageCache(f *File) {
	in, policy := f.in, c.cachePolicy()
	switch {
	case !f.rd || f.app || c.notifier != nil && !c.notifier.Grows():
		f.Direct = true
	case policy == CacheMappable:
	case in.attr.Size == 0 && c.pages.pager != nil:
		f.Direct = true // the kernel would answer a cached read itself, and the access time would stay
	case in.cap.issued&(caps.FileShared|caps.FileExcl) == 0:
		f.Direct = true // another host may be writing
	default:
		f.Direct = f.wr && (policy != CacheLargeFiles || in.attr.Size < minCachedSize)
	}
	f.Keep = in.cap.issued.Has(caps.FileCache) && !in.oldPages
	if f.rd && f.wr && in.mapping == nil && c.pages.pager != nil {
		in.mapping = &mapping{in: in, epoch: 1}
		in.mapping.bases = c.pages.bases.NewFile(in.mapping)
		f.Keep = false // the pages have no bases
	}
	c.noteShared(in)
}

// keepPages answers the GETATTR before a read() while this mount alone is overwriting the file. A new
// mtime would make the kernel drop all pages after each write (F9), so it gets the old one. The
// answer has no timeout, and so no stat shows it.
func (c *Client) keepPages(in *Inode) (Attr, bool) {
	const writing = 100 * time.Millisecond
	c.mu.Lock()
	defer c.mu.Unlock()
	if !in.mapping.mayBeDirty() || in.behind || in.hasStalePages() || c.mayAttr(in, statMask) == NoRight ||
		in.shown.size != in.attr.Size || in.shown.is(&in.attr) || c.now()-in.lastWr > int64(writing) {
		return Attr{}, false
	}
	a := c.lookOf(in)
	a.Mtime, a.TTL = in.shown.mtime, 0
	return a, true
}

// releasePages is called after a handle was closed.
func (c *Client) releasePages(in *Inode) {
	if in.opens.rw == 0 && in.mapping != nil {
		in.mapping.bases.Clear()
		in.mapping = nil
	}
	if refreshes := c.pages.ends[in]; refreshes != nil && in.opens.app == 0 {
		refreshes.end() // a hold would keep the mount busy
	}
	if in.opens == (opens{}) {
		delete(c.pages.shared, in)
	}
}

// notePageFill records that the kernel is about to have new pages.
func (c *Client) notePageFill(in *Inode) {
	in.known, in.pages = true, true
	in.paged++
	if in.mapping != nil {
		in.mapping.fills++
	}
	if !in.cap.issued.Has(caps.FileCache) || !in.usable() {
		in.oldPages = true
	}
	c.noteShared(in)
}

// needForPages waits for the cap of a page READ or a write-back, so that no other host is buffering.
// It does not wait while a revoke waits for the pages (B1): that revoke still keeps other hosts out.
func (c *Client) needForPages(k *Caller, in *Inode, bit caps.Bits) error {
	if c.pages.pager == nil {
		return nil
	}
	return c.needUnless(k, in, nil, bit, wholeFile, false, func() bool { return in.paging.revoking })
}

// admitPageRead waits for Fr. The kernel keeps the pages of r locked meanwhile.
func (c *Client) admitPageRead(k *Caller, in *Inode, r byteRange) error {
	p := &in.paging
	p.blocked = append(p.blocked, r)
	err := c.needForPages(k, in, caps.FileRd)
	i := slices.Index(p.blocked, r)
	if p.blocked = slices.Delete(p.blocked, i, i+1); len(p.blocked) == 0 {
		p.blocked = nil
	}
	return err
}

// readPages reads for the page cache and records the bases.
func (c *Client) readPages(k *Caller, f *File, off uint64, n int) ([]byte, error) {
	in := f.in
	in.lastRd = c.now()
	m := in.mapping
	if m == nil {
		if err := c.admitPageRead(k, in, byteRange{off, off + uint64(n)}); err != nil {
			return nil, err
		}
		return c.readLocked(k, f, off, n, true)
	}
	io := m.begin(byteRange{off, off + uint64(n)}, true)
	defer m.end(io)
	c.evictBases(m, n)
	if err := c.admitPageRead(k, in, io.byteRange); err != nil {
		return nil, err
	}
	epoch := m.exclusive()
	data, err := c.readLocked(k, f, off, n, true)
	if len(io.raced) > 0 {
		epoch = 0
	}
	if err == nil && in.mapping == m {
		m.bases.Read(off, n, data, epoch, k.PID)
	}
	return data, err
}

// baseLimit is what the bases may take while those of m grow. Under Fb they are a mere copy of the
// file, and leave half of dirty_max to its write-back. Once some are gone, the others are worth little.
func (c *Client) baseLimit(m *mapping) int64 {
	switch {
	case !m.mayLackBases():
		return max(c.dirtyLimit(), minBaseBytes)
	case !m.hasBaseless():
		return max(c.dirtyLimit()/2, minBaseBytes)
	}
	return minBaseBytes
}

// evictBases makes room for n bytes of bases of a file. It may drop the lock.
func (c *Client) evictBases(of *mapping, n int) {
	bases, limit := &c.pages.bases, max(c.dirtyLimit(), minBaseBytes)
	for tries := 2*n/pagebase.PageSize + 2; tries > 0 && bases.Bytes()+int64(n) > c.baseLimit(of); tries-- {
		ch := bases.Oldest()
		if ch == nil {
			return
		}
		m, clock := ch.File.Owner, ch.File.Clock()
		r := byteRange{ch.Off, ch.Off + pagebase.ChunkSize}
		switch {
		case slices.ContainsFunc(m.ios, func(io *pageIO) bool { return io.overlaps(r) }):
			// Its pages may be locked, by our own caller too.
		case !m.mayBeDirty():
			ch.Drop(clock)
		case m != of && bases.Bytes()+int64(n) <= limit:
		case ch.Current(m.exclusive()) && m.mayLackBases():
			m.noteBaseless()
			ch.Drop(clock)
		case bases.Bytes()+int64(n) <= limit:
		case c.dropPagesBriefly(m.in, r):
			ch.Drop(clock)
		default:
			return
		}
	}
}

var wholeFile = byteRange{0, EndOfFile}

// dropPages begins to write back and drop pages. The channel is closed when that is done.
func (c *Client) dropPages(in *Inode, r byteRange) <-chan struct{} {
	done := make(chan struct{})
	n, pager, m, paged := c.notifier, c.pages.pager, in.mapping, in.paged
	var fills uint64
	if m != nil {
		fills = m.fills
	}
	go func() {
		defer close(done)
		if pager != nil {
			pager.DropPages(in.ino, r.off, r.end)
		} else if n != nil {
			n.Pages(in.ino)
		}
		if r != wholeFile {
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if m != nil {
			m.flushed = max(m.flushed, fills)
		}
		if in.paged == paged {
			in.pages, in.oldPages = false, false
		}
	}()
	return done
}

// dropPagesBriefly waits for dropPages on behalf of a READ or WRITE. Such a request may itself hold
// the last slot for background requests that the write-back needs, so the wait has a limit.
func (c *Client) dropPagesBriefly(in *Inode, r byteRange) bool {
	done := c.dropPages(in, r)
	c.unlockFlush()
	defer c.mu.Lock()
	limit := time.NewTimer(dropLimit)
	defer limit.Stop()
	select {
	case <-done:
		return true
	case <-limit.C:
		c.log.Warn().Stringer("ino", in.ino).Uint64("offset", r.off).Msg("page invalidation is slow; the request goes on without it")
	case <-c.closed:
	}
	return false
}

// KernelSize returns the largest size that the kernel may have for f's inode.
func (c *Client) KernelSize(f *File) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return max(f.in.most, f.in.attr.Size)
}

package kernelcache

import (
	"cmp"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
)

// A revoke drains the kernel's pages: it has them written back and dropped. Page READs are held
// meanwhile. So a program that stores to a mapping stops at the first page that is gone, and the drain
// ends with all its stores up to that moment. A held READ keeps its pages locked, but they cannot be
// dirty, so the drain leaves them out.

const (
	// drainPoll is how often a drain looks for a request that blocks it.
	drainPoll = 2 * time.Millisecond
	// rankPatience is how long an exact drain stands still for I/O that waits for the rank.
	rankPatience = 50 * time.Millisecond
	// holdPatience is how long a drain stands still before it lets held requests go. They may fill the
	// kernel's queue of background requests, which write-back needs too.
	holdPatience = time.Second
	// maxPasses limits the passes over pages that write() has filled meanwhile.
	maxPasses = 16
	// The kernel writes back one page at a time. Without Fb each waits for the OSDs, so a large file is
	// drained in several parts at once.
	drainParts   = 8
	minPartBytes = 256 << 10
)

// Widener is a Pager that can let the kernel have more background requests in flight for a while.
type Widener interface{ Widen() }

// drain is one in progress.
type drain struct {
	*Cache
	in *inode.Inode
	m  *inode.Mapping
	// exact: all file caps leave, as before a snapshot. No page may stay, so write() is held too.
	exact bool

	writeBacks uint64    // at the last look
	wroteAt    time.Time // when the kernel was last seen writing
	progressAt time.Time // or reading
	releasedAt time.Time // when it stopped holding requests; zero: it holds them
}

// admitRead waits until a READ may fill pages.
func (c *Cache) admitRead(o *op.Op, in *inode.Inode) error {
	for gate := &in.Kernel.Gate; ; {
		if err := c.need(o, in, caps.FileRd); err != nil || !gate.HoldsReads() {
			return err
		}
		if err := o.Wait(op.ForKernel.On(in.Ino), gate.Opened()); err != nil {
			return err
		}
	}
}

// admitCachedWrite does so for a write whose data is in the pages already. A mapping can dirty those
// that it covers wholly without a READ.
func admitCachedWrite(o *op.Op, in *inode.Inode, r extent.Range) error {
	const size = pagebase.PageSize
	whole := extent.Between((r.Off+size-1)/size*size, r.End/size*size)
	admitted := in.Kernel.Gate.HoldWrite(whole)
	if admitted == nil {
		return nil
	}
	return o.Wait(op.ForKernel.On(in.Ino), admitted)
}

// drainPages is step 1 of a revoke. If it gives up, the pages go in the background. Reads stay right
// meanwhile: without Fs and Fc the next one asks for attributes first (F9).
func (c *Cache) drainPages(o *op.Op, in *inode.Inode) {
	k := &in.Kernel
	d := &drain{Cache: c, in: in, m: cmp.Or(in.Mapping, &inode.Mapping{}), wroteAt: time.Now()}
	d.progressAt = d.wroteAt
	d.exact = in.Mapping != nil && in.Cap.Pending()&caps.FileMask == 0
	d.writeBacks = d.m.WriteBacks()
	k.BeginDrain(in.Mapping != nil, d.exact)
	in.Changed.Wake()
	if w, can := c.pager.(Widener); can && d.exact && d.m.WriteBacks() > 0 {
		o.Unlocked(w.Widen)
	}

	fills, mappedFills := k.Fills(), d.m.Fills()
	ended := d.drop(o, extent.Whole)
	for pass := 1; ended && k.Gate.HasFilled() && pass < maxPasses; pass++ {
		ended = d.drop(o, k.Gate.TakeFilled())
	}
	whole := ended && d.releasedAt.IsZero() && !k.Gate.HasFilled()
	k.EndDrain()
	switch {
	case whole && d.exact:
		noteDropped(in, d.m, k.Fills(), d.m.Fills())
	case ended:
		noteDropped(in, d.m, fills, mappedFills)
	default:
		c.Drop(in, extent.Whole)
		if n := c.notifier; n != nil {
			o.Unlocked(func() { n.Attrs(in.Ino) })
		}
	}
	d.m.EndDrain(d.exact && !whole)
}

// drop returns when the pages of r are gone, or false if it has given up.
func (d *drain) drop(o *op.Op, r extent.Range) bool {
	in := d.in
	poll := time.NewTicker(drainPoll)
	defer poll.Stop()
	var parts []extent.Range
	var done <-chan struct{}
	for replan := true; !d.waitsForRank(); {
		// A call that a new READ has blocked is left behind. It ends when that READ is answered.
		if next := d.plan(r); replan && (done == nil || !slices.Equal(next, parts)) {
			parts = next
			done = d.dropParts(in, parts)
		}
		changed := in.Changed.Next()
		var ended, closed bool
		replan = false
		o.Unlocked(func() {
			select {
			case <-changed:
			case <-poll.C:
				replan = true
			case <-done:
				ended = true
			case <-d.env.Closed:
				closed = true
			}
		})
		if ended || closed || replan && d.stuck() {
			return ended
		}
	}
	return false
}

// plan returns the parts of r to drop at once.
func (d *drain) plan(r extent.Range) []extent.Range {
	in := d.in
	parts := r.Without(in.Kernel.Reads.Blocked())
	if d.m.WriteBacks() == 0 || in.Cap.Implemented().Has(caps.FileBuffer) {
		return parts
	}
	step := max(in.Attr.Size/drainParts/minPartBytes, 1) * minPartBytes
	var split []extent.Range
	for _, part := range parts {
		for end := (part.Off/step + 1) * step; end < min(part.End, in.Attr.Size); end += step {
			split = append(split, extent.Between(part.Off, end))
			part.Off = end
		}
		split = append(split, part)
	}
	return split
}

// stuck lets held requests go if the kernel may be waiting for them, and reports whether to give up.
func (d *drain) stuck() bool {
	in, m := d.in, d.m
	reading := slices.ContainsFunc(m.IOs(), func(io *inode.PageIO) bool {
		return io.Read && !slices.Contains(in.Kernel.Reads.Blocked(), io.Range)
	})
	switch {
	case m.WriteBacks() > d.writeBacks || in.Use.Writes() > 0:
		d.writeBacks = m.WriteBacks()
		d.wroteAt = time.Now()
		d.progressAt = d.wroteAt
	case reading && time.Since(d.wroteAt) >= dropLimit: // an OSD that does not answer must not get the mount evicted
		return d.giveUp()
	case reading:
		d.progressAt = time.Now()
	default:
		in.Kernel.Gate.AdmitWrites() // one may hold the lock of its last page
	}
	idle := time.Since(d.progressAt)
	if d.releasedAt.IsZero() {
		if idle >= holdPatience {
			d.releasedAt = time.Now()
			in.Kernel.Gate.Open()
		}
		return false
	}
	// A program can now dirty pages as fast as they go. But those without a base must not outlive Fb.
	if time.Since(d.releasedAt) < dropLimit || m.HasBaseless() && idle < dropLimit {
		return false
	}
	return d.giveUp()
}

func (d *drain) giveUp() bool {
	d.m.LoseBaseless()
	d.env.Log.Warn().Stringer("ino", d.in.Ino).Msg("page invalidation is stuck in the kernel; the revoke goes on without it")
	return true
}

// waitsForRank reports whether the kernel may be waiting for a request that waits for the rank: a
// truncation (B12), or I/O that owns a page and lacks caps, a reply or another region.
func (d *drain) waitsForRank() bool {
	in, m, u := d.in, d.m, &d.in.Use
	if d.exact && time.Since(d.progressAt) < rankPatience {
		return false
	}
	truncates := in.Changes.Truncations() > 0 && !m.RevokeAwaitsTruncate()
	lacksCaps := u.ParkedWrites() > m.Waiting() && !in.Holds(caps.FileWr|caps.FileExcl)
	asks := m.Asking() && !m.HasBaseless()
	lacksRegion := !in.Cap.InRegion(extent.Whole) && u.ParkedWrites()+u.ParkedReads() > 0
	return truncates || lacksCaps || asks || lacksRegion
}

// dropParts drops several ranges at once. The channel is closed when all are gone.
func (c *Cache) dropParts(in *inode.Inode, parts []extent.Range) <-chan struct{} {
	if len(parts) == 1 {
		return c.Drop(in, parts[0])
	}
	var drops []<-chan struct{}
	for _, r := range parts {
		drops = append(drops, c.Drop(in, r))
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for _, drop := range drops {
			<-drop
		}
	}()
	return done
}

// noteDropped records that the pages of so many fills are gone.
func noteDropped(in *inode.Inode, m *inode.Mapping, fills, mappedFills uint64) {
	m.Dropped(mappedFills)
	in.Kernel.PagesDropped(fills)
}

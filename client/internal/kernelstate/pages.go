package kernelstate

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/op"
)

// Pages reports whether the kernel may have pages of the file.
func (k *State[Dir]) Pages() bool { return k.pages }

// OldPages reports whether those may be outdated.
func (k *State[Dir]) OldPages() bool { return k.oldPages }

// Fills counts what may have given the kernel pages.
func (k *State[Dir]) Fills() uint64 { return k.fills }

// Fill records that the kernel is about to have new pages. Without Fc they count as outdated at once.
func (k *State[Dir]) Fill(underFc bool) {
	k.known = true
	k.pages = true
	k.oldPages = k.oldPages || !underFc
	k.fills++
}

// OutdatePages records that the file may change without notice to the pages that the kernel has.
func (k *State[Dir]) OutdatePages() { k.oldPages = k.oldPages || k.pages }

// WrongPage records that a page may differ from the file. That also holds for one that a drop or a sync
// has missed, because the write in progress had locked it.
func (k *State[Dir]) WrongPage() { k.oldPages = true }

// PagesKept follows Restore if the rank has kept other hosts out of a mapped file. Only pages that came
// with bases can then be outdated.
func (k *State[Dir]) PagesKept(withBases bool) { k.oldPages = withBases }

// PagesDropped records that all pages of so many Fills are gone. Pages of a later one may remain.
func (k *State[Dir]) PagesDropped(fills uint64) {
	if k.fills == fills {
		k.pages, k.oldPages = false, false
	}
}

// Draining reports whether a revoke waits for the pages to be dropped.
func (k *State[Dir]) Draining() bool { return k.draining }

// BeginDrain ends the trust in attributes and pages, and closes the gate for READs or cached writes.
func (k *State[Dir]) BeginDrain(holdReads, holdWrites bool) {
	k.VoidAttrs()
	k.OutdatePages()
	k.draining = true
	k.Gate.holdsReads, k.Gate.holdsWrites = holdReads, holdWrites
}

// EndDrain opens the gate again.
func (k *State[Dir]) EndDrain() {
	k.draining = false
	k.Gate.Open()
}

// Gate holds the requests that fill pages while a revoke has those dropped.
type Gate struct {
	holdsReads, holdsWrites bool
	opened, writesAdmitted  op.Event
	filled                  extent.Range
}

// HoldsReads reports whether a READ must wait for Opened.
func (g *Gate) HoldsReads() bool { return g.holdsReads }

// Opened returns a channel that the next Open closes.
func (g *Gate) Opened() <-chan struct{} { return g.opened.Next() }

// HoldWrite takes the pages that a write has filled wholly. It returns the channel that the write must
// wait for, or nil.
func (g *Gate) HoldWrite(pages extent.Range) <-chan struct{} {
	if !g.holdsWrites || pages.Off >= pages.End {
		return nil
	}
	if g.HasFilled() {
		pages = extent.Between(min(pages.Off, g.filled.Off), max(pages.End, g.filled.End))
	}
	g.filled = pages
	return g.writesAdmitted.Next()
}

// HasFilled reports whether held writes have filled pages that the drain has yet to drop.
func (g *Gate) HasFilled() bool { return g.filled.Len() > 0 }

// TakeFilled returns a range that covers those, for the drain's next pass.
func (g *Gate) TakeFilled() extent.Range {
	filled := g.filled
	g.filled = extent.Range{}
	return filled
}

// AdmitWrites lets the writes go that are held now. Later ones are held again.
func (g *Gate) AdmitWrites() { g.writesAdmitted.Wake() }

// Open lets all requests go.
func (g *Gate) Open() {
	g.holdsReads, g.holdsWrites = false, false
	g.filled = extent.Range{}
	g.opened.Wake()
	g.writesAdmitted.Wake()
}

// Holes counts READs of pages from a hole, which a mapping may dirty without notice.
type Holes struct {
	read, flushed uint64
	covered       extent.Range
}

// Read records such a READ.
func (h *Holes) Read(r extent.Range) {
	if h.Unflushed() {
		r = extent.Between(min(r.Off, h.covered.Off), max(r.End, h.covered.End))
	}
	h.covered = r
	h.read++
}

// Unflushed reports whether some of these pages have not been written back since.
func (h *Holes) Unflushed() bool { return h.read > h.flushed }

// ToFlush returns a range that covers those pages, and the count for Flushed.
func (h *Holes) ToFlush() (r extent.Range, reads uint64) { return h.covered, h.read }

// Flushed records that the pages of so many READs are written back and dropped.
func (h *Holes) Flushed(reads uint64) { h.flushed = max(h.flushed, reads) }

// Reads are the unanswered READs for the page cache.
type Reads struct {
	all, empty int
	fewer      op.Event
	short      []uint32 // threads that were told that the file is shorter
	watching   bool
	blocked    []extent.Range
}

// Any reports whether there are some.
func (r *Reads) Any() bool { return r.all > 0 }

// Begin counts a READ.
func (r *Reads) Begin() { r.all++ }

// End follows when the kernel has its answer.
func (r *Reads) End() {
	r.all--
	r.fewer.Wake()
}

// Fewer returns a channel that the next End or EndWatch closes.
func (r *Reads) Fewer() <-chan struct{} { return r.fewer.Next() }

// BeginEmpty marks a READ that has found no data, until EndEmpty.
func (r *Reads) BeginEmpty() { r.empty++ }

// EndEmpty precedes its answer.
func (r *Reads) EndEmpty() { r.empty-- }

// OnlyEmpty reports whether no READ is left that may find the end of the file.
func (r *Reads) OnlyEmpty() bool { return r.all <= r.empty }

func (r *Reads) addShort(thread uint32) {
	if !slices.Contains(r.short, thread) {
		r.short = append(r.short, thread)
	}
}

// HasShort reports whether threads were told that the file is shorter, and may not have applied that.
func (r *Reads) HasShort() bool { return len(r.short) > 0 }

// Watching reports whether somebody waits for such threads.
func (r *Reads) Watching() bool { return r.watching }

// BeginWatch passes those threads to a caller that waits for them, and then calls EndWatch.
func (r *Reads) BeginWatch() (threads []uint32) {
	threads = r.short
	r.short = nil
	r.watching = true
	return threads
}

// EndWatch wakes those who have waited for the watch.
func (r *Reads) EndWatch() {
	r.watching = false
	r.fewer.Wake()
}

// Blocked are the ranges of the READs that wait for Fr or for the gate. The kernel keeps their pages
// locked meanwhile. The slice is valid until the inode is unlocked.
func (r *Reads) Blocked() []extent.Range { return r.blocked }

// Block adds a range until Unblock.
func (r *Reads) Block(pages extent.Range) { r.blocked = append(r.blocked, pages) }

// Unblock removes one occurrence of a blocked range.
func (r *Reads) Unblock(pages extent.Range) {
	i := slices.Index(r.blocked, pages)
	r.blocked = slices.Delete(r.blocked, i, i+1)
}

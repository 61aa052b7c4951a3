package inode

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
)

// Mapping is the state of a file that is open for reading and writing, and so may be mapped.
type Mapping struct {
	Inode *Inode
	Bases pagebase.File[*Mapping]

	epoch   pagebase.Epoch
	ios     []*PageIO
	mappers []mapper

	cleanAt author.Order // precedes all stores that the kernel has not written back; 0: unknown
	writing int          // write-backs that have been admitted

	fills, flushed uint64 // pages were filled so often, and so many of these fills were dropped again
	written        int    // bytes through the page cache
	writeBacks     uint64
	lastWrite      uint64

	// Current bases are evicted without their pages, which then must not outlive Fb.
	baseless     uint64 // fills at the last such eviction
	baselessLife uint64 // of the client then; 0: they have outlived it

	shared    bool // see NoteShared
	undrained bool
	keepsData bool // the truncation in progress is not to size 0
	waiting   int
	asking    int
}

// NewMapping returns one without pages or bases.
func NewMapping(in *Inode, bases *pagebase.Cache[*Mapping]) *Mapping {
	m := &Mapping{Inode: in, epoch: 1}
	m.Bases = bases.NewFile(m)
	return m
}

// A mapper is a user's program that has a handle for reading and writing.
type mapper struct {
	through *Handle
	by      author.Author
}

// Mappers lists the programs that may have stored to the pages. The kernel writes a mapping back before it releases
// the handle.
func (m *Mapping) Mappers() (authors []author.Author) {
	listed := map[author.Author]bool{}
	for _, x := range m.mappers {
		if !listed[x.by] {
			listed[x.by] = true
			authors = append(authors, x.by)
		}
	}
	return authors
}

// Writing surrounds a write-back, after its wait for Fw.
func (m *Mapping) Writing() (end func()) {
	m.writing++
	return func() { m.writing-- }
}

// IsWriting reports whether a write-back is under way. It accepts nil.
func (m *Mapping) IsWriting() bool { return m != nil && m.writing > 0 }

// Epoch identifies the latest period under Fb.
func (m *Mapping) Epoch() pagebase.Epoch { return m.epoch }

// GotFb begins a new one. Other hosts may have outdated the bases of earlier ones.
func (m *Mapping) GotFb() { m.epoch++ }

// Fills counts what may have given the kernel pages.
func (m *Mapping) Fills() uint64 { return m.fills }

// Fill records that the kernel has new pages, which a mapping may dirty. Only a drop proves all pages clean, since
// the kernel does not say which range an fsync covers.
func (m *Mapping) Fill() {
	if !m.MayBeDirty() {
		m.cleanAt = m.Inode.table.Env.NextOrder()
	}
	m.fills++
}

// Stores describes those that the kernel's pages may hold.
func (m *Mapping) Stores() author.Stores { return author.Stores{Any: true, Since: m.cleanAt} }

// Dropped records that the pages of so many Fills are written back and gone.
func (m *Mapping) Dropped(fills uint64) { m.flushed = max(m.flushed, fills) }

// MayBeDirty reports whether the kernel has pages that were not dropped since. It accepts nil.
func (m *Mapping) MayBeDirty() bool { return m != nil && m.fills > m.flushed }

// RestorePages records the pages that the kernel has got from the mount's previous process.
func (m *Mapping) RestorePages() {
	m.fills = 1
	m.cleanAt = 0
}

// RestoreWithoutBases records that their bases have ended with that process. The pages count as Lost
// unless NoteBaseless follows.
func (m *Mapping) RestoreWithoutBases() { m.baseless = m.fills }

// HasBaseless reports whether some pages have no base. It accepts nil.
func (m *Mapping) HasBaseless() bool { return m != nil && m.baseless > m.flushed }

// NoteBaseless records that pages lack a base under the present Fb, so they may be written back whole.
func (m *Mapping) NoteBaseless() { m.baseless, m.baselessLife = m.fills, m.Inode.table.Sessions.Life }

// LoseBaseless records that Fb is given up although such pages may remain.
func (m *Mapping) LoseBaseless() { m.baselessLife = 0 }

// LosePages makes the write-back of the kernel's present pages fail. They belong to contents that are gone.
func (m *Mapping) LosePages() {
	m.Bases.Clear()
	m.baseless, m.baselessLife = m.fills, 0
}

// Lost reports whether pages without a base have outlived Fb.
func (m *Mapping) Lost() bool {
	return m.HasBaseless() && m.baselessLife != m.Inode.table.Sessions.Life
}

// BeginTruncate precedes a truncation that the rank has to answer.
func (m *Mapping) BeginTruncate(size uint64) { m.keepsData = size > 0 }

// RevokeAwaitsTruncate reports whether a revoke must wait for the pages despite a truncation.
func (m *Mapping) RevokeAwaitsTruncate() bool { return m.HasBaseless() && m.keepsData }

// EndDrain records whether a revoke that takes all file caps has had to leave pages.
func (m *Mapping) EndDrain(undrained bool) { m.undrained = undrained }

// TakeUndrained returns that for one cap update.
func (m *Mapping) TakeUndrained() bool {
	undrained := m.undrained
	m.undrained = false
	return undrained
}

// CountWritten adds bytes that were written through the page cache, and returns their total.
func (m *Mapping) CountWritten(n int) int {
	m.written += n
	return m.written
}

// LastWrite is the clock of Bases when the last write through the page cache ended.
func (m *Mapping) LastWrite() uint64 { return m.lastWrite }

// EndCachedWrite follows such a write.
func (m *Mapping) EndCachedWrite() { m.lastWrite = m.Bases.Clock() }

// WriteBacks counts those that have ended.
func (m *Mapping) WriteBacks() uint64 { return m.writeBacks }

// WroteBack counts one, and reports whether it is the first.
func (m *Mapping) WroteBack() (first bool) {
	m.writeBacks++
	return m.writeBacks == 1
}

// Waiting counts the write-backs that wait for Fw.
func (m *Mapping) Waiting() int { return m.waiting }

// AwaitFw surrounds such a wait.
func (m *Mapping) AwaitFw(wait func() error) error {
	m.waiting++
	if m.Inode.Stranded { // the reclaim wants to know of dirty pages
		m.Inode.Changed.Wake()
	}
	defer func() { m.waiting-- }()
	return wait()
}

// Asking reports whether a write that may own a page waits for the rank.
func (m *Mapping) Asking() bool { return m.asking > 0 }

// Asking surrounds a request of a write that may own a page. A revoke then does not wait for the page.
func (in *Inode) Asking(ask func() error) error {
	if m := in.Mapping; m != nil {
		m.asking++
		defer func() { m.asking-- }()
		if in.Kernel.Draining() {
			in.Changed.Wake()
		}
	}
	return ask()
}

// PageIO is a READ into the page cache, or a change of the file, in progress.
type PageIO struct {
	extent.Range
	Read  bool
	Raced []extent.Range // of overlapping operations of the other kind
}

// IOs lists those in progress. The slice is valid until the inode is unlocked.
func (m *Mapping) IOs() []*PageIO { return m.ios }

// BeginIO adds one until EndIO. A READ and a change that overlap both learn of the race.
func (m *Mapping) BeginIO(r extent.Range, read bool) *PageIO {
	io := &PageIO{Range: r, Read: read}
	for _, other := range m.ios {
		if other.Read != read && other.Overlaps(r) {
			io.Raced = append(io.Raced, other.Range)
			other.Raced = append(other.Raced, r)
		}
	}
	m.ios = append(m.ios, io)
	return io
}

// EndIO removes it.
func (m *Mapping) EndIO(io *PageIO) {
	m.ios = slices.DeleteFunc(m.ios, func(x *PageIO) bool { return x == io })
}

// NoteShared records a store while another host has the file open, and reports whether it is the first.
func (m *Mapping) NoteShared() (first bool) {
	first = !m.shared
	m.shared = true
	return first
}

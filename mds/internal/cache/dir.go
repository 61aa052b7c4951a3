package cache

import (
	"maps"
	"slices"
	"strings"

	"github.com/google/btree"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Dir is a dirfrag: the contents of a directory or of one of its fragments.
type Dir struct {
	Header record.Header // for its Owners, see Stored
	Load   load.Counter

	in                  *Inode
	names               map[string]*Dentry
	order               *btree.BTreeG[*Dentry] // the non-null ones, by cookie
	resident            int                    // primary dentries whose inode is cached
	hasHeader, complete bool
	oversized           bool  // it waits for shrinkDirs
	mostNames           int32 // that its map has held

	owners *ownerChanges // of a large table

	of      *Dir
	held    int // fragments whose contents are cached
	foreign int
	frags   []*Dentry // by cookie
	source  *Dir      // where a split or merge takes entries from, once it can proceed

	fetchingHeader bool
	waiters        waits.List // for the header or the entries
	fetching       bool
	wantFetch      bool   // a fetch follows the flush in progress
	misses         uint32 // reads of single names
	kept           map[string]*keptName

	changed          []*Dentry
	dirty            bool
	since            journal.Pos
	last             journal.Pos // end of the latest entry that changed it
	flushing, unborn bool        // unborn: it has no object yet
	repaired         bool        // see Repaired
	objectLost       bool        // of a links directory
	headerStored     bool        // its object is known to have a header
	again            journal.Pos // since + 1 of the changes made during a flush; 0: none

	purged, tombstones []wire.Ino // of a stray directory: index changes for the next flush
}

// Inode returns the inode of the directory or fragment.
func (d *Dir) Inode() *Inode { return d.in }

// HasHeader reports whether Header is valid.
func (d *Dir) HasHeader() bool { return d.hasHeader }

// Complete reports whether all entries are cached, so that any other name is absent.
func (d *Dir) Complete() bool { return d.complete }

// Fragmented reports whether the header says that d has fragments. Their dentries are all the entries
// that it has itself, except during a split or merge. Once it is complete, it stays so.
func (d *Dir) Fragmented() bool { return d.Header.Frags > 0 || d.Header.From != 0 }

// FragsKnown reports whether Frags lists all fragments, if there are any.
func (d *Dir) FragsKnown() bool { return d.complete || d.hasHeader && !d.Fragmented() }

// Lookup returns a cached dentry, which may be null, or nil.
func (d *Dir) Lookup(name string) *Dentry { return d.names[name] }

// Has reports whether a non-null dentry of this name is cached. d may be nil.
func (d *Dir) Has(name string) bool {
	return d != nil && d.names[name] != nil && !d.names[name].IsNull()
}

// All yields the cached dentries, null ones included, in no fixed order.
func (d *Dir) All(yield func(string, *Dentry) bool) { maps.All(d.names)(yield) }

// Sorted lists them by name.
func (d *Dir) Sorted() []*Dentry { return slices.SortedFunc(maps.Values(d.names), byName) }

func byName(a, b *Dentry) int { return strings.Compare(a.name, b.name) }

// Len counts the cached non-null dentries.
func (d *Dir) Len() int { return d.order.Len() }

// Ascend yields them by cookie.
func (d *Dir) Ascend(yield func(*Dentry) bool) { d.order.Ascend(yield) }

// AscendFrom does so from a cookie on.
func (d *Dir) AscendFrom(cookie uint64, yield func(*Dentry) bool) {
	d.in.cache.seek.cookie = cookie
	d.order.AscendGreaterOrEqual(d.in.cache.seek, yield)
}

// AddRstat adds n to the statistics of d and, for a fragment, of its directory.
func (d *Dir) AddRstat(n record.Rstat) { d.ReplaceRstat(record.Rstat{}, n) }

// SubRstat undoes AddRstat.
func (d *Dir) SubRstat(n record.Rstat) { d.ReplaceRstat(n, record.Rstat{}) }

// ReplaceRstat does both.
func (d *Dir) ReplaceRstat(old, current record.Rstat) {
	for ; d != nil; d = d.of {
		d.Replace(old, current)
	}
}

// DirOf returns the contents of a directory, which may not have been read yet.
func (c *Cache) DirOf(in *Inode) *Dir {
	if in.dir == nil {
		order := btree.NewWithFreeListG(16, func(a, b *Dentry) bool { return a.cookie < b.cookie }, c.freeNodes)
		in.dir = &Dir{in: in, names: map[string]*Dentry{}, order: order}
		if in.primary != nil && in.primary.IsFrag() {
			in.dir.partOf(in.primary.dir)
		}
		c.account(in)
	}
	return in.dir
}

// ImportDir is DirOf for a directory whose header the caller has.
func (c *Cache) ImportDir(in *Inode, h record.Header) *Dir {
	d := c.DirOf(in)
	d.setHeader(h)
	d.hasHeader, d.complete = true, h.Entries == 0 && h.Frags == 0
	return d
}

// CreateDir gives a new directory its empty contents.
func (c *Cache) CreateDir(in *Inode) {
	must.Holdf(in.dir == nil, "%v has contents already", in)
	h := record.Header{Mtime: in.Rec.Mtime, Ctime: in.Rec.Ctime}
	if dn := in.primary; dn != nil && dn.dir.Counts() {
		h.OwnerMode = owners.Inner
		if !dn.IsFrag() {
			h.Owners = in.Rec.Share()
			in.Rec.SetRstat(h.Rstat)
			dn.dir.AddRstat(h.Rstat)
		}
	}
	c.ImportDir(in, h).unborn = true
}

// NeverFilled reports whether in is a cached directory that has had no entry yet. Its first header has
// version 1, and each record of an entry raises that.
func (in *Inode) NeverFilled() bool {
	d := in.dir
	return d != nil && d.complete && d.Header.Version == 1 && d.Header.Entries == 0 && !in.IsFrag()
}

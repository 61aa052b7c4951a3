// Package dirfrag splits large directories into fragments by hash, merges them again, and finds
// entries in them (docs/internals/ranks.md).
//
//	/big         its header counts the entries of all local fragments
//	  "/00000"   a fragment: the cookies from 00000 (20 bits) up to the next fragment's
//	  "/20000"   ...
//
// A fragment is a directory under a name with a slash, which no client can use, so it is journaled,
// flushed and indexed like any other. Clients see only the directory, with its locks and caps.
//
// Entries move in the background, a few hundred per journal entry. Header.From names their source
// from the start of a split or merge until the last has moved. After a crash, the next holder of
// the rank resumes the move when the directory is used.
package dirfrag

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/mds/internal/waits"
)

const (
	// Fanout is the number of fragments that a split makes of one.
	Fanout = 8
	// DissolveBatch is the number of empty fragments that one journal entry removes.
	DissolveBatch = 64
	// maxSplitReads limits the dirfrags that are held in memory for splits that have not begun.
	maxSplitReads = 2
)

// Limits are the entry counts above which a dirfrag is split and, on average, below which two merge.
type Limits struct{ Split, Merge int }

// Host is what a Fragmenter needs from its rank.
type Host interface {
	Limits() Limits
	// Frozen reports whether d is being exported, FragExporting whether one of its fragments is.
	Frozen(d *cache.Dir) bool
	FragExporting(d *cache.Dir) bool
	// MustMerge and MustStaySplit override the limits for a migration.
	MustMerge(d *cache.Dir) bool
	MustStaySplit(d *cache.Dir) bool
	// Range returns the fragment numbers of d: fewer than all if it is an imported fragment.
	Range(d *cache.Dir) (begin, end uint64)
	// BeginUnstamped and Submit journal a change that clients cannot see.
	BeginUnstamped() *update.Entry
	Submit(*update.Entry) journal.Pos
	// RemoveFrags journals the header of d, and that empty fragments have become strays.
	RemoveFrags(d *cache.Dir, frags ...*cache.Inode)
}

// Fragmenter keeps the dirfrags of a rank within their limits.
type Fragmenter struct {
	env        *env.Env
	host       Host
	cache      *cache.Cache
	inos       *inonum.Table
	moves      []*move
	candidates []*cache.Dir    // may need a split or merge
	reading    int             // dirfrags that are being read for a split
	read       []*cache.Inode  // those that were read, pinned until the next Reshape
	listed     []*cache.Dentry // the result of Entries
}

// New returns an idle Fragmenter.
func New(e *env.Env, host Host, c *cache.Cache, inos *inonum.Table) *Fragmenter {
	return &Fragmenter{env: e, host: host, cache: c, inos: inos}
}

// Idle reports whether MoveBatch and Reshape have nothing to do.
func (f *Fragmenter) Idle() bool { return len(f.moves)+len(f.candidates)+len(f.read) == 0 }

// Consider notes for Reshape that the size of d has changed.
func (f *Fragmenter) Consider(d *cache.Dir) {
	if f.tooBig(d) || f.tooThin(d.Whole()) {
		if d = d.Whole(); !slices.Contains(f.candidates, d) {
			f.candidates = append(f.candidates, d)
		}
	}
}

// ConsiderAll considers a directory and its fragments.
func (f *Fragmenter) ConsiderAll(d *cache.Dir) {
	f.Consider(d)
	for _, frag := range d.Frags() {
		if at := frag.Contents(); at != nil {
			f.Consider(at)
		}
	}
}

func (f *Fragmenter) tooBig(d *cache.Dir) bool {
	own := d.Header.Entries
	if d.Fragmented() { // the header counts the entries of its fragments too
		own = uint64(d.Len() - len(d.Frags()))
	}
	return own > uint64(f.host.Limits().Split) && !d.Inode().IsSystem()
}

// tooThin goes by the mean, because hashes spread entries evenly.
func (f *Fragmenter) tooThin(d *cache.Dir) bool {
	if len(d.Frags()) > 0 && f.host.MustMerge(d) {
		return true
	}
	return len(d.Frags()) > 0 && d.ForeignFrags() == 0 && !f.host.MustStaySplit(d) && d.Header.Entries < uint64(len(d.Frags())*f.host.Limits().Merge)
}

// Reshape starts the splits and merges that are due.
func (f *Fragmenter) Reshape() {
	list, read := f.candidates, f.read
	f.candidates, f.read = nil, nil
	for _, d := range list {
		if f.reshape(d) {
			f.candidates = append(f.candidates, d)
		}
	}
	for _, in := range read {
		f.cache.Unpin(in)
	}
}

// readForSplit reads a dirfrag before its split begins, because lookups in the whole directory would
// wait for a later read. If too many are under way, the next create in d considers it again.
func (f *Fragmenter) readForSplit(d *cache.Dir) {
	if d.Fetching() || f.reading+len(f.read) >= maxSplitReads {
		return
	}
	f.reading++
	d.Inode().Pin()
	f.cache.WhenComplete(d, func() {
		f.reading--
		f.read = append(f.read, d.Inode())
	})
}

// reshape reports whether d must be tried again. The next fetch of d, and the end of a move in
// it, consider it anyway.
func (f *Fragmenter) reshape(d *cache.Dir) (later bool) {
	switch in := d.Inode(); {
	case in.Dropped() || in.IsStub() || in.Primary() == nil || in.IsStray() || !d.FragsKnown(),
		f.host.Frozen(d) || d.FragOf() != nil || d.Header.From != 0:
		return false
	case f.host.FragExporting(d):
		return true
	case len(d.Frags()) > 0 && f.host.MustMerge(d):
		f.merge(d)
		return false
	case f.tooBig(d) && !f.host.MustMerge(d):
		if d.Complete() {
			return f.Split(d, nil)
		}
		f.readForSplit(d)
	}
	f.env.Work(len(d.Frags()))
	var unread *cache.Dir
	for _, frag := range d.Frags() {
		if at := frag.Contents(); at != nil && f.tooBig(at) {
			if at.Complete() {
				return f.Split(d, frag)
			}
			unread = cmp.Or(unread, at)
		}
	}
	if unread != nil {
		f.readForSplit(unread)
	}
	if f.tooThin(d) {
		f.merge(d)
	}
	return false
}

// Split starts to split a complete fragment of d, or d itself if frag is nil. A range that is too
// narrow stays as it is. later says that no inode numbers are available yet.
func (f *Fragmenter) Split(d *cache.Dir, frag *cache.Dentry) (later bool) {
	must.Holdf(frag != nil || len(d.Frags()) == 0, "%v: divided, and has names of its own", d.Inode())
	src := d
	begin, end := f.host.Range(d)
	if frag != nil {
		src, begin = frag.Inode().Dir(), frag.FragNumber()
		if i := d.FragAfter(frag.Cookie()); i < len(d.Frags()) {
			end = d.Frags()[i].FragNumber()
		}
	}
	step := (end - begin) / Fanout
	if step == 0 {
		return false
	}
	if f.inos.Available() < 2*Fanout {
		f.inos.Refill()
		return true
	}
	ch := f.host.BeginUnstamped()
	m := &move{d: d, src: src, ready: true}
	d.SetSource(src)
	src.Inode().Pin()
	f.addMove(m)
	for n := begin; n+step <= end; n += step {
		if frag != nil && n == begin {
			continue
		}
		in := f.newFrag(d, n)
		in.Pin()
		m.into = append(m.into, in)
		ch.AddDentry(in.Primary())
		ch.AddHeader(in.Dir())
	}
	d.Header.Frags, d.Header.From, d.Header.Whole = uint32(len(d.Frags())), src.Inode().Ino(), src == d
	ch.AddHeader(d)
	m.pos = f.host.Submit(ch)
	f.takeNulls(m)
	f.env.Counts.Splits++
	return false
}

// newFrag makes an empty fragment that begins at n.
func (f *Fragmenter) newFrag(d *cache.Dir, n uint64) *cache.Inode {
	v, now := &d.Inode().Rec, f.env.Wall
	in := f.cache.Add(record.Inode{Ino: f.inos.Take(), Mode: v.Mode, UID: v.UID, GID: v.GID, Nlink: 1,
		Atime: now, Mtime: now, Ctime: now, Btime: now, Change: 1})
	dn := f.cache.Dentry(d, cache.FragName(n))
	f.cache.Bind(dn, record.Primary, in)
	f.cache.CreateDir(in)
	in.Dir().Header.Of = d.Inode().Ino()
	return in
}

// merge starts to empty a fragment into its predecessor, choosing the pair with the smallest range.
// The last fragment is emptied into the directory itself.
func (f *Fragmenter) merge(d *cache.Dir) {
	best, width := 0, uint64(cache.MaxFrags)+1
	for i := 1; i < len(d.Frags()); i++ {
		if w := d.FragWidth(i-1) + d.FragWidth(i); w < width && (f.host.MustMerge(d) || !f.crowded(d.Frags()[i-1], d.Frags()[i])) {
			best, width = i, w
		}
	}
	if best == 0 && len(d.Frags()) > 1 {
		return
	}
	d.Header.From, d.Header.Whole = d.Frags()[best].Ino(), true
	ch := f.host.BeginUnstamped()
	ch.AddHeader(d)
	f.addMove(&move{d: d, pos: f.host.Submit(ch)})
	f.env.Counts.Joins++
}

// crowded reports whether the union of two fragments would soon be split again.
func (f *Fragmenter) crowded(a, b *cache.Dentry) bool {
	n := uint64(0)
	for _, frag := range []*cache.Dentry{a, b} {
		if at := frag.Contents(); at != nil && at.HasHeader() {
			n += at.Header.Entries
		}
	}
	return n > uint64(f.host.Limits().Split/2)
}

// Dissolve removes all fragments of an empty directory. Their inodes must be cached.
func (f *Fragmenter) Dissolve(d *cache.Dir) {
	var waiters waits.List
	if m := f.moveOf(d); m != nil {
		waiters, m.waiters = m.waiters, nil // woken sooner, they would resume the move
		f.dropMove(m)
	}
	d.Header.From, d.Header.Whole = 0, false
	// The first fragment goes last, so that after a crash every name still has a fragment.
	for n := len(d.Frags()); n > 0; n = len(d.Frags()) {
		var gone []*cache.Inode
		for _, frag := range d.Frags()[max(0, n-DissolveBatch):] {
			gone = append(gone, frag.Inode())
			if at := frag.Inode().Dir(); at != nil {
				for _, dn := range f.cache.UsedNulls(at) {
					f.cache.MoveNull(dn, d)
				}
			}
		}
		f.host.RemoveFrags(d, gone...)
	}
	waiters.Wake()
}

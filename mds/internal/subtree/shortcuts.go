package subtree

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A request walks its ancestors to find a quota, a layout, a pin, a snapshot, an export or the path of
// its key. Trees can be of any depth, so long walks skip the plain directories, which have none.
const (
	// KeptLevels is how many plain directories a walk still visits below one that is not plain, such as
	// the root. So it sees that many leading components of a path.
	KeptLevels = 32
	// shallowLevels is how far a walk goes before it looks for a shortcut. Most end sooner.
	shallowLevels = 16
)

// Shortcuts remembers the runs of plain directories that long walks have met. It forgets all when one
// of them moves or ceases to be plain.
type Shortcuts struct {
	Eager bool // every walk looks for shortcuts, so that Check has something to check (tests)

	// HasSnapshots may be nil. Forget must follow whenever it becomes true for a directory.
	HasSnapshots func(wire.Ino) bool

	table *Table
	dirs  map[wire.Ino]shortcut // cached directories only, each with the rest of its run
}

type shortcut struct {
	dir, parent *cache.Inode
	to          *cache.Inode // the ancestor at level KeptLevels, or dir if that is no deeper
	level       int          // within the run, from 1
}

// Walk is the state of one walk up the tree.
type Walk struct {
	shortcuts *Shortcuts
	levels    int
	// Exact makes the walk visit every ancestor, and Skipped tells whether it has left any out.
	Exact, Skipped bool
}

// Walk begins a walk.
func (t *Table) Walk() Walk { return Walk{shortcuts: &t.Shortcuts} }

// Visit takes the next inode of the walk, which may be nil. It returns that or an ancestor at which
// the walk may continue, because all directories up to and including it are plain.
func (w *Walk) Visit(in *cache.Inode) *cache.Inode {
	s := w.shortcuts
	s.table.env.Work(1)
	if w.levels++; w.levels <= shallowLevels && !s.Eager || w.Exact || in == nil {
		return in
	}
	to := s.from(in)
	w.Skipped = w.Skipped || to != in
	return to
}

func (s *Shortcuts) from(in *cache.Inode) *cache.Inode {
	var run []*cache.Inode
	above, known := s.dirs[in.Ino()]
	for at := in; !known && s.plain(at); above, known = s.dirs[at.Ino()] {
		run, at = append(run, at), at.Parent()
	}
	if s.dirs == nil && len(run) > 0 {
		s.dirs = map[wire.Ino]shortcut{}
	}
	s.table.env.Work(len(run))
	for _, dir := range slices.Backward(run) {
		if above = (shortcut{dir, dir.Parent(), above.to, above.level + 1}); above.level <= KeptLevels {
			above.to = dir
		}
		s.dirs[dir.Ino()] = above
	}
	if above.dir != in {
		return in
	}
	return above.to
}

func (s *Shortcuts) plain(in *cache.Inode) bool {
	t, parent := s.table, in.Parent()
	hidden := func(x wire.KV) bool { return strings.HasPrefix(x.Key, record.HiddenXattrs) }
	return in.IsDir() && !in.IsStub() && !in.IsFrag() && parent != nil && !parent.IsSystem() &&
		in.Rec.Limits().IsZero() && in.Rec.ExportPin() == 0 && !slices.ContainsFunc(in.Rec.Xattrs, hidden) &&
		!in.Rec.HasSnaps() && (in.Container() == parent || !in.Container().Rec.HasSnaps()) && (s.HasSnapshots == nil || !s.HasSnapshots(in.Ino())) &&
		t.rows[in.Ino()] == nil && t.exports[in.Ino()] == nil && t.exports[in.Container().Ino()] == nil
}

func (s *Shortcuts) holds(c shortcut) bool { return c.dir.Parent() == c.parent && s.plain(c.dir) }

// Changed follows every change of an inode's record or primary dentry.
func (s *Shortcuts) Changed(ino wire.Ino) {
	if c, known := s.dirs[ino]; known && !s.holds(c) {
		s.Forget()
	}
}

// Dropped follows the removal of an inode from the cache, which its descendants leave too.
func (s *Shortcuts) Dropped(ino wire.Ino) { delete(s.dirs, ino) }

// Forget drops all shortcuts.
func (s *Shortcuts) Forget() { s.dirs = nil }

// Check panics if a shortcut is outdated.
func (s *Shortcuts) Check() {
	for _, c := range s.dirs {
		must.Holdf(!c.dir.Dropped() && s.holds(c), "%v has an outdated shortcut", c.dir)
	}
}

// Below tells which inodes lie at or below some roots. It visits each ancestor once, so it is valid
// only while no directory moves.
type Below struct {
	table *Table
	roots []wire.Ino
	tops  map[*cache.Inode]*cache.Inode
	path  []*cache.Inode
}

// Below prepares such a test.
func (t *Table) Below(roots ...wire.Ino) *Below {
	return &Below{table: t, roots: roots, tops: map[*cache.Inode]*cache.Inode{}}
}

// Top returns the nearest root at or above in, or else its highest cached ancestor.
func (b *Below) Top(in *cache.Inode) *cache.Inode {
	b.path = b.path[:0]
	for b.tops[in] == nil && in.Container() != nil && !slices.Contains(b.roots, in.Ino()) {
		b.path, in = append(b.path, in), in.Container()
	}
	b.table.env.Work(1 + len(b.path))
	if top := b.tops[in]; top != nil {
		in = top
	}
	for _, at := range b.path[min(1, len(b.path)):] { // most inodes are asked for once
		b.tops[at] = in
	}
	return in
}

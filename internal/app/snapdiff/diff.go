// Package snapdiff compares two snapshots of one directory, or one with the live tree. It descends only where
// wire.SnapChangedXattr or the change counter leads, so its time follows what has changed. Its memory is bounded.
package snapdiff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// jobs is how many entries are examined at a time.
const jobs = 16

const (
	// defaultMemory is how much a diff holds of changes to sort, and again of names that may be renames.
	defaultMemory = 64 << 20
	itemBytes     = 320 // of either, without its path
)

// Tree is a directory in a snapshot or in the live tree. Paths are relative to it, and "." is itself.
type Tree interface {
	Lstat(path string) (syscall.Stat_t, error)
	List(path string, each func(names []string) error) error // in parts
	Getxattr(path, name string) (string, error)
}

// Kind is what has happened to a name.
type Kind string

// The kinds. All that lay in a removed or added directory is reported too, but not all in a renamed one.
const (
	Added    Kind = "added"
	Removed  Kind = "removed"
	Modified Kind = "modified" // its data or attributes
	Renamed  Kind = "renamed"  // and perhaps modified
)

// Change is one difference.
type Change struct {
	Kind   Kind    `json:"change"`
	Path   string  `json:"path"`           // in the old snapshot if it was removed, else in the new one
	From   string  `json:"from,omitempty"` // in the old snapshot, if it was renamed
	Dir    bool    `json:"directory"`
	Ranges []Range `json:"ranges,omitempty"` // of a modified or renamed file: they include all changed bytes

	// OldPath is in the old snapshot, unless it was added. It also reflects renames of its ancestors.
	OldPath string `json:"-"`
	// Old and New are the inode on each side that has it.
	Old, New *syscall.Stat_t `json:"-"`
}

// String is one line that is safe to print.
func (c Change) String() string {
	if c.Dir {
		c.Path += "/"
	}
	if c.From != "" {
		c.Path = c.From + " -> " + c.Path
	}
	return fmt.Sprintf("%-*s  %s", len(Modified), c.Kind, printable.Escape(c.Path))
}

// Range is the bytes from Offset up to End.
type Range struct {
	Offset int64 `json:"offset"`
	End    int64 `json:"end"`
}

// Options of a diff.
type Options struct {
	MaxPath int // a directory with a longer path counts as modified, and is not entered; 0: no limit

	memory int // 0: defaultMemory
}

// side is one of the two snapshots.
type side struct {
	Tree
	version
	unmatched map[uint64][]*item // names that the other side lacks, by inode
	unlisted  []*item            // directories among them whose entries are not yet
}

// item is a name on one side.
type item struct {
	path            string
	parent          uint64
	st              syscall.Stat_t
	listed, matched bool
}

func (it *item) isDir() bool { return it.st.Mode&syscall.S_IFMT == syscall.S_IFDIR }

func newSide(t Tree) (*side, *item, error) {
	s := &side{Tree: t, unmatched: map[uint64][]*item{}}
	st, err := t.Lstat(".")
	if err == nil {
		s.version, err = versionOf(s.at("."), st.Ino)
	}
	st.Ino ^= s.mask
	return s, &item{path: ".", st: st}, err
}

func (s *side) at(path string) getter {
	return func(name string) (string, error) { return s.Getxattr(path, name) }
}

// child returns nil if the name is absent.
func (s *side) child(dir *item, name string) (*item, error) {
	it := &item{path: path.Join(dir.path, name), parent: dir.st.Ino}
	if dir.path == "." {
		// The roots are one place even if they are different inodes, and either inode may be
		// a subdirectory on the other side.
		it.parent = 0
	}
	st, err := s.Lstat(it.path)
	if errors.Is(err, syscall.ENOENT) {
		return nil, nil
	}
	it.st, it.st.Ino = st, st.Ino^s.mask
	return it, err
}

type diff struct {
	Options
	pair     Pair
	ctx      context.Context
	old, new *side
	group    errgroup.Group
	emit     func([]Change) error

	mu             sync.Mutex // guards the sides' lists, and the fields below
	changes        []Change
	changeBytes    int
	unmatchedBytes int
}

// Diff passes the changes that lead from one snapshot to the other to emit, in batches of up to about
// 150 000 that are sorted by path. Either snapshot may be the earlier. After as many added and removed
// names, it no longer looks for renames among further ones.
func Diff(ctx context.Context, from, to Tree, o Options, emit func([]Change) error) error {
	a, oldRoot, oldErr := newSide(from)
	b, newRoot, newErr := newSide(to)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return err
	}
	o.memory = cmp.Or(o.memory, defaultMemory)
	d := &diff{Options: o, pair: Pair{a.version, b.version}, ctx: ctx, old: a, new: b, emit: emit}
	d.group.SetLimit(jobs)
	// Directories that only one side has are listed level by level, and only while no rename explains them.
	for work := []func() error{func() error { return d.compare(oldRoot, newRoot, true) }}; len(work) > 0; {
		for _, f := range work {
			d.group.Go(f)
		}
		if err := d.group.Wait(); err != nil {
			return err
		}
		if work = d.match(true); len(work) == 0 {
			work = append(d.expand(d.old), d.expand(d.new)...)
		}
		if len(work) == 0 {
			work = d.match(false)
		}
	}
	if err := d.reportUnmatched(); err != nil {
		return err
	}
	return d.flush()
}

func (d *diff) report(c Change) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.changes = append(d.changes, c)
	d.changeBytes += itemBytes + len(c.Path) + len(c.OldPath) + 16*len(c.Ranges)
	if d.changeBytes < d.memory {
		return nil
	}
	return d.flush()
}

func (d *diff) flush() error {
	batch := d.changes
	d.changes, d.changeBytes = nil, 0
	if len(batch) == 0 {
		return nil
	}
	slices.SortStableFunc(batch, func(a, b Change) int { return strings.Compare(a.Path, b.Path) })
	return d.emit(batch)
}

func (d *diff) enters(dir *item) bool { return d.MaxPath == 0 || len(dir.path) <= d.MaxPath }

// each calls f for all names, in further goroutines if some are free.
func (d *diff) each(names []string, f func(string) error) (err error) {
	for i := 0; i < len(names) && err == nil; i++ {
		if name := names[i]; !d.group.TryGo(func() error { return f(name) }) {
			err = f(name)
		}
		err = cmp.Or(err, d.ctx.Err())
	}
	return err
}

func samePlace(a, b *item) bool {
	return a.parent == b.parent && path.Base(a.path) == path.Base(b.path)
}

// compare takes one inode as both sides have it. suspect asks for a look at the data in any case.
func (d *diff) compare(a, b *item, suspect bool) (err error) {
	x, y := &a.st, &b.st
	c := Change{Kind: Modified, Path: b.path, OldPath: a.path, Dir: b.isDir(), Old: x, New: y}
	before, after := d.old.at(a.path), d.new.at(b.path)
	differs := x.Ctim != y.Ctim || x.Mtim != y.Mtim || x.Size != y.Size || x.Mode != y.Mode || x.Uid != y.Uid || x.Gid != y.Gid
	isFile := y.Mode&syscall.S_IFMT == syscall.S_IFREG
	switch {
	case isFile && d.pair.hasLive():
		if differs && y.Size > 0 {
			c.Ranges = []Range{{0, y.Size}}
		}
	case isFile && (differs || suspect):
		c.Ranges, err = d.pair.ranges(before, after, x.Size, y.Size)
	case c.Dir && (!d.enters(a) || !d.enters(b)):
		differs = true
	case c.Dir && !differs && !d.pair.hasLive():
		differs, err = settingsDiffer(before, after)
	}
	if !samePlace(a, b) {
		c.Kind, c.From = Renamed, a.path
	}
	if err == nil && (differs || c.Kind == Renamed || len(c.Ranges) > 0) {
		err = d.report(c)
	}
	switch {
	case err != nil || !c.Dir:
		return err
	case a.listed || b.listed: // its entries are matched like any others
		return cmp.Or(d.list(d.old, a), d.list(d.new, b))
	case !d.enters(a) || !d.enters(b):
		return nil
	}
	return d.compareEntries(a, b)
}

func (d *diff) compareEntries(a, b *item) error {
	names, fits, err := d.pair.names(d.old.at(a.path), d.new.at(b.path))
	if err != nil {
		return err
	}
	if fits && a.st.Ino == b.st.Ino {
		return d.each(names, func(name string) error { return d.compareName(a, b, name, true) })
	}
	err = d.new.List(b.path, func(names []string) error {
		return d.each(names, func(name string) error { return d.compareName(a, b, name, false) })
	})
	if err != nil {
		return err
	}
	return d.eachChild(d.old, a, func(x *item) error {
		if y, err := d.new.child(b, path.Base(x.path)); err != nil || y != nil {
			return err
		}
		return d.addUnmatched(d.old, x)
	})
}

func (d *diff) compareName(a, b *item, name string, suspect bool) error {
	x, oldErr := d.old.child(a, name)
	y, newErr := d.new.child(b, name)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return err
	}
	if x != nil && y != nil && x.st.Ino == y.st.Ino {
		return d.compare(x, y, suspect)
	}
	return cmp.Or(d.addUnmatched(d.old, x), d.addUnmatched(d.new, y))
}

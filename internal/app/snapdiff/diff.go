// Package snapdiff compares two snapshots of one directory. It descends only where the xattr
// wire.SnapChangedXattr leads, so its time and memory follow what has changed.
package snapdiff

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"golang.org/x/sync/errgroup"

	"github.com/capstan-fs/capstan/wire"
)

// jobs is how many entries are examined at a time.
const jobs = 16

// Tree is a directory in a snapshot. Paths are relative to it, and "." is itself.
type Tree interface {
	Lstat(path string) (syscall.Stat_t, error)
	List(path string) ([]string, error)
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
	Linked   Kind = "linked"   // added as a further name of a file; only with Options.FindLinks
)

// Change is one difference.
type Change struct {
	Kind   Kind    `json:"change"`
	Path   string  `json:"path"`           // in the old snapshot if it was removed, else in the new one
	From   string  `json:"from,omitempty"` // in the old snapshot, if it was renamed or linked
	Dir    bool    `json:"directory"`
	Ranges []Range `json:"ranges,omitempty"` // of a modified or renamed file: they include all changed bytes

	// OldPath is in the old snapshot, unless it was added. It also reflects renames of its ancestors.
	OldPath string `json:"-"`
}

// Range is the bytes from Offset up to End.
type Range struct {
	Offset int64 `json:"offset"`
	End    int64 `json:"end"`
}

// Options of a diff.
type Options struct {
	NoRenames bool // report them as removed and added
	// FindLinks searches the whole old snapshot if a file gains a link and keeps all its other names.
	FindLinks bool
}

// side is one of the two snapshots.
type side struct {
	Tree
	id        string
	mask      uint64             // turns st_ino into the number in the live tree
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
	id, idErr := t.Getxattr(".", wire.SnapIDXattr)
	text, inoErr := t.Getxattr(".", wire.SnapInoXattr)
	live, parseErr := strconv.ParseUint(text, 10, 64)
	st, statErr := t.Lstat(".")
	s.id, s.mask, st.Ino = id, st.Ino^live, live
	return s, &item{path: ".", st: st}, cmp.Or(statErr, idErr, inoErr, parseErr)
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

// changed returns the items of the xattr, or false if they do not fit one.
func (s *side) changed(it *item, other *side) ([]string, bool, error) {
	text, err := s.Getxattr(it.path, wire.SnapChangedXattr+other.id)
	switch {
	case errors.Is(err, syscall.E2BIG):
		return nil, false, nil
	case errors.Is(err, syscall.EINVAL):
		err = errors.New("the two snapshots are not of the same directory")
	}
	return strings.FieldsFunc(text, func(r rune) bool { return r == 0 }), true, err
}

type diff struct {
	Options
	ctx      context.Context
	old, new *side
	group    errgroup.Group

	mu      sync.Mutex // guards the sides' lists, and the fields below
	changes []Change
	linked  map[uint64]string // an old path of each file with several links that was met
}

// Diff returns the changes that lead from one snapshot to the other, by path. Either may be the earlier.
func Diff(ctx context.Context, from, to Tree, o Options) ([]Change, error) {
	a, oldRoot, oldErr := newSide(from)
	b, newRoot, newErr := newSide(to)
	if err := cmp.Or(oldErr, newErr); err != nil {
		return nil, err
	}
	d := &diff{Options: o, ctx: ctx, old: a, new: b, changes: []Change{}, linked: map[uint64]string{}}
	d.group.SetLimit(jobs)
	// Directories that only one side has are listed level by level, and only while no rename explains them.
	for work := []func() error{func() error { return d.compare(oldRoot, newRoot, true) }}; len(work) > 0; {
		for _, f := range work {
			d.group.Go(f)
		}
		if err := d.group.Wait(); err != nil {
			return nil, err
		}
		if work = d.match(true); len(work) == 0 {
			work = append(d.expand(d.old), d.expand(d.new)...)
		}
		if len(work) == 0 {
			work = d.match(false)
		}
	}
	err := d.reportUnmatched(oldRoot)
	slices.SortStableFunc(d.changes, func(a, b Change) int { return strings.Compare(a.Path, b.Path) })
	return d.changes, err
}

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
	x, y, c := &a.st, &b.st, Change{Kind: Modified, Path: b.path, OldPath: a.path, Dir: b.isDir()}
	differs := x.Ctim != y.Ctim || x.Mtim != y.Mtim || x.Size != y.Size || x.Mode != y.Mode || x.Uid != y.Uid || x.Gid != y.Gid
	if y.Mode&syscall.S_IFMT == syscall.S_IFREG && (differs || suspect) {
		c.Ranges, err = d.ranges(a, b)
	}
	if !samePlace(a, b) {
		c.Kind, c.From = Renamed, a.path
	}
	d.mu.Lock()
	if differs || c.Kind == Renamed || len(c.Ranges) > 0 {
		d.changes = append(d.changes, c)
	}
	if !c.Dir && y.Nlink > 1 {
		d.linked[y.Ino] = a.path
	}
	if d.mu.Unlock(); err != nil || !c.Dir {
		return err
	} else if a.listed || b.listed { // its entries are matched like any others
		return cmp.Or(d.list(d.old, a), d.list(d.new, b))
	}
	return d.compareEntries(a, b)
}

func (d *diff) compareEntries(a, b *item) error {
	before, fits, oldErr := d.old.changed(a, d.new)
	after, fitsToo, newErr := d.new.changed(b, d.old)
	narrowed := fits && fitsToo && a.st.Ino == b.st.Ino
	if oldErr == nil && newErr == nil && !narrowed {
		before, oldErr = d.old.List(a.path)
		after, newErr = d.new.List(b.path)
	}
	if err := cmp.Or(oldErr, newErr); err != nil {
		return err
	}
	return d.each(slices.Compact(slices.Sorted(slices.Values(append(before, after...)))), func(name string) error {
		x, oldErr := d.old.child(a, name)
		y, newErr := d.new.child(b, name)
		if err := cmp.Or(oldErr, newErr); err != nil {
			return err
		} else if x != nil && y != nil && x.st.Ino == y.st.Ino {
			return d.compare(x, y, narrowed)
		}
		d.addUnmatched(d.old, x)
		d.addUnmatched(d.new, y)
		return nil
	})
}

// ranges returns those of the new file that may differ.
func (d *diff) ranges(a, b *item) (list []Range, _ error) {
	before, fits, oldErr := d.old.changed(a, d.new)
	after, fitsToo, newErr := d.new.changed(b, d.old)
	isRange := func(text string) bool { return text[0] <= '9' }
	same := min(a.st.Size, b.st.Size) // beyond this, all counts as changed
	if !fits || !fitsToo || !slices.Equal(slices.DeleteFunc(before, isRange), slices.DeleteFunc(slices.Clone(after), isRange)) {
		same = 0
	}
	for _, text := range after {
		var r Range
		if !isRange(text) {
			continue
		} else if _, err := fmt.Sscan(text, &r.Offset, &r.End); err != nil {
			return nil, fmt.Errorf("%q: changed range %q: %w", b.path, text, err)
		} else if r.End >= same {
			same = min(same, r.Offset)
		} else {
			list = append(list, r)
		}
	}
	if same < b.st.Size {
		list = append(list, Range{same, b.st.Size})
	}
	return list, cmp.Or(oldErr, newErr)
}

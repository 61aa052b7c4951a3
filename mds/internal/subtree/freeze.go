package subtree

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Export is what the rest of the rank sees of an export in progress. Root.Freezing and Root.Frozen
// say how far it has come.
type Export struct {
	Root     *cache.Inode
	To       wire.Rank
	Req      uint64 // the request that drives it, which alone may use the frozen subtree
	KeepDirs bool   // the subtree's directories have evicted each other from the cache
	waits.List
}

// FragOf returns the directory whose fragment is being exported, or nil if Root is no fragment.
func (x *Export) FragOf() *cache.Dir {
	if dn := x.Root.Primary(); dn != nil && dn.IsFrag() {
		return dn.Dir()
	}
	return nil
}

// BeginExport registers x.
func (t *Table) BeginExport(x *Export) {
	t.exports[x.Root.Ino()] = x
	t.Shortcuts.Forget()
}

// EndExport removes x. The caller wakes it once the subtree is thawed.
func (t *Table) EndExport(x *Export) { delete(t.exports, x.Root.Ino()) }

// Export returns the export with this root, or nil.
func (t *Table) Export(root wire.Ino) *Export { return t.exports[root] }

// above reports the nearest export at or above in that matches, or nil.
func (t *Table) above(in *cache.Inode, match func(root *cache.Inode) bool) *Export {
	for walk := t.Walk(); len(t.exports) > 0 && in != nil; in = in.Container() {
		if in = walk.Visit(in); match(in) {
			return t.exports[in.Ino()]
		}
	}
	return nil
}

// FrozenBy returns the export that has frozen in or an ancestor, or nil.
func (t *Table) FrozenBy(in *cache.Inode) *Export {
	return t.above(in, func(root *cache.Inode) bool { return root.Frozen })
}

// Freezing reports whether in will soon be frozen, so that clients must return what is idle.
func (t *Table) Freezing(in *cache.Inode) bool {
	return t.above(in, func(root *cache.Inode) bool { return root.Freezing }) != nil
}

// Retains reports whether an export needs in to stay cached.
func (t *Table) Retains(in *cache.Inode) bool {
	return t.above(in, func(root *cache.Inode) bool {
		x := t.exports[root.Ino()]
		return x != nil && (root.Frozen || in.IsDir() && x.KeepDirs)
	}) != nil
}

// FrozenFrag returns the export of d if d is a frozen fragment, or nil.
func (t *Table) FrozenFrag(d *cache.Dir) *Export {
	if d == nil || d.FragOf() == nil || !d.Inode().Frozen {
		return nil
	}
	return t.exports[d.Inode().Ino()]
}

// NameFrozen reports whether a name of directory in belongs to a frozen fragment.
func (t *Table) NameFrozen(in *cache.Inode, name string) bool {
	return len(t.exports) > 0 && in.Dir() != nil && t.FrozenFrag(in.Dir().CachedDir(name)) != nil
}

// FragExporting reports whether a fragment of d is being exported.
func (t *Table) FragExporting(d *cache.Dir) bool { return t.exportsFrag(d, false) }

// FragFrozen reports whether a fragment of directory in is frozen.
func (t *Table) FragFrozen(in *cache.Inode) bool { return t.exportsFrag(in.Dir(), true) }

func (t *Table) exportsFrag(d *cache.Dir, frozen bool) bool {
	for _, x := range t.exports {
		if d != nil && x.FragOf() == d && (x.Root.Frozen || !frozen) {
			return true
		}
	}
	return false
}

// WhenThawed reports whether the dentry of m, which may be nil, is frozen. If so, fn runs when the
// export has ended, and the dentry may then be another rank's.
func (t *Table) WhenThawed(c *cache.Cache, m *Row, fn func()) bool {
	if m == nil || !m.Named || c.Inode(m.Parent) == nil {
		return false
	}
	parent := c.Inode(m.Parent)
	if dn, _ := parent.CachedName(m.Name); dn != nil { // else it may be moving between fragments
		parent = dn.Dir().Inode()
	}
	x := t.FrozenBy(parent)
	if x != nil {
		x.Wait(fn)
	}
	return x != nil
}

// Affects reports whether an export moves a directory, or one of its entries or fragments.
func (t *Table) Affects(dir *cache.Inode) bool {
	for _, x := range t.exports {
		if above := x.Root.Parent(); above == dir || above != nil && x.Root.IsFrag() && above.Parent() == dir {
			return true
		}
	}
	return t.Exporting(dir)
}

// Exporting reports whether dir is in a subtree that is being exported.
func (t *Table) Exporting(dir *cache.Inode) bool {
	return t.above(dir, func(root *cache.Inode) bool { return t.exports[root.Ino()] != nil }) != nil
}

// NumExports counts the exports in progress.
func (t *Table) NumExports() int { return len(t.exports) }

// Frozen reports whether d is in a frozen subtree.
func (t *Table) Frozen(d *cache.Dir) bool { return t.FrozenBy(d.Inode()) != nil }

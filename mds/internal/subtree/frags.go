package subtree

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// ExportedFrags lists the fragments of a local directory that other ranks have.
func (t *Table) ExportedFrags(dir wire.Ino) []*Row { return t.exportedFrags[dir] }

// Distributed lists them in order.
func (t *Table) Distributed() []wire.Ino { return slices.Sorted(maps.Keys(t.exportedFrags)) }

// IsExportedFrag reports whether m, which may be nil, is such a fragment. One that is returning
// counts until it is linked into its directory.
func (t *Table) IsExportedFrag(m *Row) bool {
	return m != nil && ((m.State == record.Exported || m.State == record.Importing) && m.Named || t.Apart(m)) && strings.HasPrefix(m.Name, "/")
}

// NumImportedFrags counts the fragments here of other ranks' directories.
func (t *Table) NumImportedFrags() int { return t.importedFrags }

// FragRow returns the row of in if it is such a fragment, or nil.
func (t *Table) FragRow(in *cache.Inode) *Row {
	if t.importedFrags > 0 && t.rows[in.Ino()].ImportedFrag() {
		return t.rows[in.Ino()]
	}
	return nil
}

// ImportedFrags lists those of one directory in order.
func (t *Table) ImportedFrags(of wire.Ino) (list []wire.Ino) {
	if t.importedFrags == 0 {
		return nil
	}
	for _, m := range t.rows {
		if m.Parent == of && m.ImportedFrag() {
			list = append(list, m.Ino)
		}
	}
	slices.Sort(list)
	return list
}

// KnownDir maps an imported fragment to its directory, and any other number to itself.
func (t *Table) KnownDir(up wire.Ino) wire.Ino {
	if t.importedFrags > 0 && t.rows[up].ImportedFrag() {
		return t.rows[up].Parent
	}
	return up
}

// NamedIn lists the subtrees whose remote dentries are in an imported fragment.
func (t *Table) NamedIn(part *cache.Inode) []*Row {
	return slices.DeleteFunc(t.Sorted(), func(m *Row) bool { return m.Parent != part.Ino() || !m.Named && !t.Apart(m) })
}

// KnownIno returns the number by which users know a directory or an imported fragment.
func (t *Table) KnownIno(in *cache.Inode) wire.Ino { return t.KnownDir(in.Ino()) }

// Backpointer names dn in a way that stays true while fragments move between ranks.
func (t *Table) Backpointer(dn *cache.Dentry) record.Backpointer {
	return record.Backpointer{Dir: t.KnownIno(dn.Parent()), Name: dn.Name()}
}

// ForeignFrags describes the exported fragments of d to clients, except those that are returning.
func (t *Table) ForeignFrags(d *cache.Dir) []wire.PartAt {
	list := make([]wire.PartAt, 0, d.ForeignFrags())
	for i, f := range d.Frags() {
		if m := t.rows[f.Ino()]; f.IsForeignFrag() && m.Is(record.Exported) {
			list = append(list, wire.PartAt{Frag: *d.FragRange(i), Rank: m.Rank})
		}
	}
	return list
}

// FragEndXattr holds the first cookie after an exported fragment. Clients may remember the fragment
// from when it had a wider range.
const FragEndXattr = "ceph.dir.part.end"

// FragEnd returns that cookie. For a whole directory it follows all names.
func FragEnd(in *cache.Inode) uint64 {
	if end, _ := in.Rec.Xattr(FragEndXattr); len(end) == 8 {
		return binary.BigEndian.Uint64(end)
	}
	return cache.FragCookie
}

// SetFragEnd changes it.
func SetFragEnd(in *cache.Inode, cookie uint64) {
	in.Rec.Xattrs = xattr.Set(in.Rec.Xattrs, FragEndXattr, binary.BigEndian.AppendUint64(nil, cookie))
}

// WasFrag reports whether in was ever exported as a fragment, so that clients may know its number.
func WasFrag(in *cache.Inode) bool {
	_, has := in.Rec.Xattr(FragEndXattr)
	return has
}

// RejoinedDir returns the directory that has taken in, or its fragments, back; otherwise nil.
func RejoinedDir(c *cache.Cache, in *cache.Inode) *cache.Inode {
	switch {
	case in.IsFrag():
		return in.Container()
	case in.IsStray() && WasFrag(in) && in.Dir() != nil:
		return c.Inode(in.Dir().Header.Of)
	}
	return nil
}

// MaxEntries is how many entries an export can afford to walk several times in a step.
const MaxEntries = 100_000

// MustMerge reports whether d is an imported fragment that is to return in one piece.
func (t *Table) MustMerge(d *cache.Dir) bool {
	m := t.FragRow(d.Inode())
	return m != nil && m.MustMerge && d.Header.Entries <= MaxEntries
}

// MovesInPieces reports whether a migration needs the fragments of d.
func (t *Table) MovesInPieces(d *cache.Dir) bool {
	m := t.FragRow(d.Inode())
	return m != nil && m.MustDetach || t.exports[d.Inode().Ino()] != nil || t.FragExporting(d)
}

// Range returns the fragment numbers of d: fewer than all if it is an imported fragment.
func (t *Table) Range(d *cache.Dir) (begin, end uint64) {
	if m := t.FragRow(d.Inode()); m != nil {
		begin, _ = cache.FragNumber(m.Name)
	}
	return begin, FragEnd(d.Inode()) >> cache.FragShift
}

// ImportingFrag returns the first fragment of a directory whose import is undecided, or nil. One
// that is coming back to a local directory counts only with returning.
func (t *Table) ImportingFrag(dir wire.Ino, returning bool) (first *Row) {
	for _, row := range t.rows {
		if row.State == record.Importing && row.Parent == dir && strings.HasPrefix(row.Name, "/") &&
			(returning || !row.Named) && (first == nil || row.Ino < first.Ino) {
			first = row
		}
	}
	return first
}

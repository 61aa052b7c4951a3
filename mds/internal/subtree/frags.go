package subtree

import (
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// FragVersion rises when a fragment of a local directory leaves or returns.
func (t *Table) FragVersion() uint64 { return t.fragVersion }

// ExportedFrags lists the fragments of a local directory that other ranks have.
func (t *Table) ExportedFrags(dir wire.Ino) []*Row { return t.exportedFrags[dir] }

// NumDistributed counts the directories with such fragments.
func (t *Table) NumDistributed() int { return len(t.exportedFrags) }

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
	if t.importedFrags == 0 {
		return nil
	}
	if m := t.rows[in.Ino()]; m != nil && m.ImportedFrag() {
		return m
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

// IncomingFrag returns a fragment of the directory that is being imported, or nil.
func (t *Table) IncomingFrag(of wire.Ino) *Row {
	for _, m := range t.Sorted() {
		if m.Parent == of && m.State == record.Importing && !m.Named && strings.HasPrefix(m.Name, "/") {
			return m
		}
	}
	return nil
}

// KnownDir maps an imported fragment to its directory, and any other number to itself.
func (t *Table) KnownDir(up wire.Ino) wire.Ino {
	if m := t.rows[up]; m != nil && m.ImportedFrag() {
		return m.Parent
	}
	return up
}

// NamedIn lists the subtrees whose remote dentries are in an imported fragment.
func (t *Table) NamedIn(part *cache.Inode) (list []*Row) {
	for _, m := range t.Sorted() {
		if m.Parent == part.Ino() && (m.Named || t.Apart(m)) {
			list = append(list, m)
		}
	}
	return list
}

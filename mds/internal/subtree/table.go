// Package subtree records which directories a rank has exported and imported, and paces exports
// (docs/internals/ranks.md). A directory's dentry stays with the rank of its parent:
//
//	rank X, with a remote dentry        rank I, with the inode in links/
//	Exported to I                 ⟷     Imported from X
//
// In between, I has it as Importing: journaled, but not served until X announces the outcome, which
// X's journal decides (XP2). Every segment head repeats the table (XP6), so a replay knows the rank's
// authority before it reads a directory.
package subtree

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Row is the record of one subtree and its volatile state. A change of the record makes a new Row.
type Row struct {
	record.Subtree
	version uint64
	waits.List

	// Exported.
	Acknowledged bool   // the importer knows the outcome
	Refusal      uint32 // while waiters are woken: the errno with which the importer keeps it
	Denied       bool   // that was because this rank declined its offer

	// Importing.
	Installing bool

	// Imported.
	Idle int // intervals without use

	// An imported fragment.
	AttrSeq    uint64 // of the last attributes taken from its directory
	MustMerge  bool   // its own fragments are merged so that it can return
	MustDetach bool   // or they return one by one
}

// Version returns the version of the table that added the row.
func (m *Row) Version() uint64 { return m.version }

// Is reports whether m, which may be nil, is in the given state.
func (m *Row) Is(state record.SubtreeState) bool { return m != nil && m.State == state }

// Local reports whether the directory is this rank's. m may be nil.
func (m *Row) Local() bool { return m == nil || m.State == record.Imported }

// ImportedFrag reports whether this rank has it as a fragment of another rank's directory.
func (m *Row) ImportedFrag() bool { return m.Is(record.Imported) && strings.HasPrefix(m.Name, "/") }

// ExportedBound describes an exported directory whose dentry is here. While it is coming back,
// its first bound keeps that: if it stays, its rank accepts only higher attempt numbers.
func (m *Row) ExportedBound() wire.Bound {
	if len(m.Bounds) > 0 && m.Bounds[0].Ino == m.Ino {
		return m.Bounds[0]
	}
	return wire.Bound{Ino: m.Ino, Rank: m.Rank, Attempt: m.Attempt, Parent: m.Parent, Name: m.Name, Path: m.Path}
}

// DentryMoved reports whether a message says that another rank has the dentry of this imported
// directory. A late message from a former holder has a lower attempt number.
func (m *Row) DentryMoved(by *wire.ExportEnd) bool {
	return m.State == record.Imported && by.Attempt > m.Attempt && by.Parent == m.Parent && by.Name == m.Name
}

// Table is the subtree table of one rank.
type Table struct {
	Shortcuts Shortcuts

	env           *env.Env
	self          wire.Rank
	rows          map[wire.Ino]*Row
	exportedFrags map[wire.Ino][]*Row // by directory
	importedFrags int
	version       uint64
	exports       map[wire.Ino]*Export
	watchers      []func(old, m *Row)
}

// NewTable returns an empty table.
func NewTable(e *env.Env) *Table {
	t := &Table{env: e, self: e.Rank, rows: map[wire.Ino]*Row{}, exportedFrags: map[wire.Ino][]*Row{},
		exports: map[wire.Ino]*Export{}}
	t.Shortcuts.table = t
	return t
}

// Set replaces or removes a row. It returns the old one, or nil, and one for rec.
func (t *Table) Set(rec record.Subtree) (old, m *Row) {
	t.version++
	t.Shortcuts.Forget()
	old, m = t.rows[rec.Ino], &Row{Subtree: rec, version: t.version}
	t.rows[rec.Ino] = m
	if rec.State == record.NoSubtree {
		delete(t.rows, rec.Ino)
	}
	if old.ImportedFrag() {
		t.importedFrags--
	}
	if m.ImportedFrag() {
		t.importedFrags++
	}
	if t.IsExportedFrag(old) {
		list := slices.DeleteFunc(t.exportedFrags[old.Parent], func(x *Row) bool { return x == old })
		t.exportedFrags[old.Parent] = list
		if len(list) == 0 {
			delete(t.exportedFrags, old.Parent)
		}
	}
	if t.IsExportedFrag(m) {
		t.exportedFrags[m.Parent] = append(t.exportedFrags[m.Parent], m)
	}
	for _, fn := range t.watchers {
		fn(old, m)
	}
	return old, m
}

// Watch passes the results of every Set to fn.
func (t *Table) Watch(fn func(old, m *Row)) { t.watchers = append(t.watchers, fn) }

// Journal sets a row and adds it to a journal entry.
func (t *Table) Journal(u *record.Update, rec record.Subtree) *Row {
	u.Moves = append(u.Moves, rec)
	_, m := t.Set(rec)
	return m
}

// Replace is Journal, and wakes the old row.
func (t *Table) Replace(u *record.Update, rec record.Subtree) {
	old := t.rows[rec.Ino]
	t.Journal(u, rec)
	if old != nil {
		old.Wake()
	}
}

// Get returns the row of a directory, or nil.
func (t *Table) Get(ino wire.Ino) *Row { return t.rows[ino] }

// Len counts the rows.
func (t *Table) Len() int { return len(t.rows) }

// Version rises with every change.
func (t *Table) Version() uint64 { return t.version }

// All yields the rows in no fixed order.
func (t *Table) All(yield func(wire.Ino, *Row) bool) { maps.All(t.rows)(yield) }

// Sorted lists the rows by inode number.
func (t *Table) Sorted() []*Row {
	return slices.SortedFunc(maps.Values(t.rows), func(a, b *Row) int { return cmp.Compare(a.Ino, b.Ino) })
}

// Roots lists the subtrees that are here or arriving, and whose dentries are not.
func (t *Table) Roots() []*Row {
	return slices.DeleteFunc(t.Sorted(), func(m *Row) bool { return m.Named || m.Is(record.Exported) })
}

// Apart reports whether this rank has both the directory and its dentry, but has yet to link them.
func (t *Table) Apart(m *Row) bool { return m.Is(record.Imported) && m.Rank == t.self }

// Outcome is the message that tells the importer of m that the export is committed.
func (t *Table) Outcome(m *Row) *wire.ExportEnd {
	out := &wire.ExportEnd{Ino: m.Ino, Attempt: m.Attempt, Won: true}
	if m.Named {
		out.Parent, out.Name = t.KnownDir(m.Parent), m.Name
	}
	return out
}

// Acknowledged reports whether both ranks know the rows of these foreign dentries.
func (t *Table) Acknowledged(far []*cache.Dentry) bool {
	for _, dn := range far {
		if m := t.rows[dn.Ino()]; !dn.Dropped() && dn.IsForeignDir() && m != nil && (m.State != record.Exported || !m.Acknowledged) {
			return false
		}
	}
	return true
}

// Check panics unless each directory is cached only by its authority, where its row says. An
// exported row without a dentry only redirects until the index does, and is not checked.
func (t *Table) Check(c *cache.Cache) {
	t.Shortcuts.Check()
	for ino, m := range t.rows {
		in := c.Inode(ino)
		switch m.State {
		case record.Exported, record.Importing:
			if m.State == record.Exported && !m.Named {
				continue
			}
			must.Holdf(in == nil || in.IsStub() && (in.Dir() == nil || !in.Dir().Dirty()), "%v is in the cache, and the table says %d", ino, m.State)
			if up := c.Inode(m.Parent); m.Named && up != nil && !up.IsStub() {
				dn, known := up.CachedName(m.Name)
				must.Holdf(!known || dn != nil && dn.Ino() == ino, "the name of %v is to be %v/%q, which leads elsewhere", ino, up, m.Name)
			}
		case record.Imported:
			must.Holdf(in == nil || in.IsStub() || in.Primary() == nil || in.Primary().Dir().Inode().Ino().IsLinksDir(), "%v was taken, and is at home in %v", ino, in)
		}
	}
}

// MaxRows limits what ephemeral pins and the balancer add to the table. Every journal segment repeats it.
const MaxRows = 4000

// Package cover decides which snapshots may contain an inode, and so what its changes must keep.
//
// An inode is covered by the snapshots of itself and its ancestors on this rank, and by their marks.
// What leaves a directory or a rank takes its coverage along as marks. When in doubt, the answer is
// "any snapshot so far", which costs only space.
package cover

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Freeze is a cut in progress.
type Freeze interface {
	// Forbidden returns the caps that the client of rec must not have meanwhile.
	Forbidden(in *cache.Inode, rec *caps.Record) caps.Bits
	// Closed returns the isnap lock if updates of in must wait for it. nil stands for any inode.
	Closed(in *cache.Inode) *locker.Lock
	// Unbinding reports that a dentry is about to become null.
	Unbinding(dn *cache.Dentry)
	// Undrained reports that a mount has given up its caps on in, but may still have dirty pages.
	Undrained(in *cache.Inode, mount string)
	// Abandoned reports that a mount was evicted that may have had changes of in only in its memory.
	Abandoned(in *cache.Inode, mount string)
}

// Cover answers for one rank. A nil Cover knows no snapshots.
type Cover struct {
	Table    *snaptable.Table
	Cache    *cache.Cache
	Subtrees *subtree.Table
	Freeze   Freeze // nil between cuts

	links linkedInodes
	grown map[wire.SnapID]bool
}

func (c *Cover) unused() bool { return c == nil || c.Table.Empty() }

// Forbidden is that of the Freeze, if there is one.
func (c *Cover) Forbidden(in *cache.Inode, rec *caps.Record) caps.Bits {
	if c == nil || c.Freeze == nil {
		return 0
	}
	return c.Freeze.Forbidden(in, rec)
}

// Closed is that of the Freeze, if there is one.
func (c *Cover) Closed(in *cache.Inode) *locker.Lock {
	if c == nil || c.Freeze == nil {
		return nil
	}
	return c.Freeze.Closed(in)
}

// Abandoned is that of the Freeze, if there is one.
func (c *Cover) Abandoned(in *cache.Inode, mount string) {
	if c != nil && c.Freeze != nil {
		c.Freeze.Abandoned(in, mount)
	}
}

// TakenSince names the newest snapshot that may contain in and was taken after a fence, or returns "".
func (c *Cover) TakenSince(in *cache.Inode, fence wire.Epoch) string {
	if c.unused() {
		return ""
	}
	newest := &wire.Snapshot{}
	for _, m := range c.of(nil, in) {
		for _, row := range slices.Backward(c.Table.Rows(m.Root)) {
			if row.ID > m.ID || row.State != wire.SnapLive {
				continue
			}
			if row.Barrier >= fence && row.ID > newest.ID {
				newest = row
			}
			break
		}
	}
	return newest.Name
}

// IsRoot reports whether a directory has snapshots, or is about to.
func (c *Cover) IsRoot(in *cache.Inode) bool {
	return !c.unused() && slices.ContainsFunc(c.Table.Rows(in.Ino()), func(s *wire.Snapshot) bool { return s.State <= wire.SnapLive })
}

// Keep returns what changes of the inode's objects must keep (SN6). in may be nil if it is not cached.
// The root 0 stands for any. The others stay beside it, because only they are charged.
func (c *Cover) Keep(in *cache.Inode) *wire.Keep {
	if c.unused() {
		return nil
	}
	marks := c.of(nil, in)
	if len(marks) == 0 {
		return nil
	}
	keep := &wire.Keep{}
	for _, m := range marks {
		keep.ID, keep.Roots = max(keep.ID, m.ID), append(keep.Roots, m.Root)
	}
	return keep
}

// KeepObject is Keep for the inode that an object belongs to, if any.
func (c *Cover) KeepObject(name string) *wire.Keep {
	if c.unused() {
		return nil
	}
	number, _, _ := strings.Cut(name, ".")
	n, err := strconv.ParseUint(number, 16, 64)
	ino := wire.Ino(n)
	switch {
	case err != nil:
		return nil
	case ino.IsLinksDir():
		return c.keepLinks(ino)
	}
	keep := c.Keep(c.Cache.Inode(ino))
	if keep != nil && len(c.grown) < wire.MaxAllSnapshots {
		if c.grown == nil {
			c.grown = map[wire.SnapID]bool{}
		}
		c.grown[keep.ID] = true
	}
	return keep
}

// TakeGrown lists the snapshots that KeepObject has named since the last call. Every change below a
// root leads to such a write, at the latest when its directory is stored.
func (c *Cover) TakeGrown() []wire.SnapID {
	if len(c.grown) == 0 {
		return nil
	}
	ids := slices.Sorted(maps.Keys(c.grown))
	c.grown = nil
	return ids
}

// of adds the coverage of in to marks.
func (c *Cover) of(marks []record.Mark, in *cache.Inode) []record.Mark {
	if in != nil && in.InLinksDir() {
		if in.Rec.Nlink > record.InlineBacks {
			marks = c.of(marks, nil)
		}
		for _, link := range in.Rec.Backs {
			marks = c.of(marks, c.Cache.Inode(link.Dir))
		}
	}
	for walk := c.Subtrees.Walk(); in == nil || !in.IsSystem(); in = walk.Visit(in.Container()) {
		if in == nil || in.IsStub() {
			return c.add(marks, record.Mark{ID: c.Table.Last})
		}
		marks = c.own(marks, in)
		if in.IsDir() {
			marks = c.add(marks, record.Mark{Root: in.Ino(), ID: c.Table.Last})
		}
	}
	return marks
}

func (c *Cover) own(marks []record.Mark, in *cache.Inode) []record.Mark {
	for _, m := range in.Rec.Snapshots().Marks {
		marks = c.add(marks, m)
	}
	return marks
}

// add lowers a mark to the newest snapshot that still exists. One that is newer than the table counts.
func (c *Cover) add(marks []record.Mark, m record.Mark) []record.Mark {
	if m.ID <= c.Table.Last {
		m.ID = c.Table.Newest(m.Root, m.ID)
	}
	return merge(marks, m)
}

func merge(marks []record.Mark, m record.Mark) []record.Mark {
	switch i := slices.IndexFunc(marks, func(have record.Mark) bool { return have.Root == m.Root }); {
	case m.ID == 0:
	case i >= 0:
		marks[i].ID = max(marks[i].ID, m.ID)
	case len(marks) < wire.MaxKeepRoots:
		return append(marks, m)
	default:
		newest := slices.MaxFunc(marks, func(a, b record.Mark) int { return cmp.Compare(a.ID, b.ID) })
		return []record.Mark{{ID: max(m.ID, newest.ID)}}
	}
	return marks
}

// Stamp turns the coverage of in into its own marks, before it leaves the rank or loses a link there.
func (c *Cover) Stamp(in *cache.Inode) {
	if !c.unused() {
		in.Rec.SetMarks(c.of(nil, in))
		if in.IsDir() {
			c.Subtrees.Shortcuts.Forget()
		}
	}
}

// Mark gives in further marks, and reports whether it lacked any.
func (c *Cover) Mark(in *cache.Inode, wanted []record.Mark) (changed bool) {
	have, marks := in.Rec.Snapshots().Marks, c.own(nil, in)
	for _, m := range wanted {
		implies := func(h record.Mark) bool { return h.ID >= m.ID && (h.Root == m.Root || h.Root == 0) }
		marks, changed = merge(marks, m), changed || !slices.ContainsFunc(have, implies)
	}
	if changed {
		in.Rec.SetMarks(marks)
	}
	return changed
}

// Unbinding gives the inode of a dentry the coverage that it has by that dentry (SN5).
func (c *Cover) Unbinding(dn *cache.Dentry) {
	if c.Freeze != nil {
		c.Freeze.Unbinding(dn)
	}
	if in := dn.Inode(); !c.unused() && dn.Dir().Inode().Ino().IsLinksDir() {
		c.links.need(dn.Dir().Inode().Ino(), c.Keep(in).Newest())
	}
	if in := dn.Inode(); in != nil && !c.unused() {
		in.Rec.SetMarks(c.of(c.own(nil, in), dn.Dir().Inode()))
	}
}

// Bound drops the marks of an inode that its new directory implies.
func (c *Cover) Bound(dn *cache.Dentry) {
	if in := dn.Inode(); in.Rec.HasSnaps() && dn.Kind() == record.Primary {
		above := c.of(nil, dn.Dir().Inode())
		in.Rec.SetMarks(slices.DeleteFunc(c.own(nil, in), func(m record.Mark) bool {
			return m.Root != 0 && slices.ContainsFunc(above, func(a record.Mark) bool { return a.Root == m.Root && a.ID >= m.ID })
		}))
	}
}

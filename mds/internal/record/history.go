package record

import (
	"bytes"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// History rebuilds the large lists of one inode from a whole record and the edits in the
// journal. Edits are idempotent, so the whole record may be of any version from the one before the
// first edit to the last.
type History struct {
	version uint64        // of the last record given to Add
	leading []Backpointer // its back-pointers
	backs   editedList[Backpointer, backEdit]
	xattrs  editedList[wire.KV, xattrEdit]
}

type editedList[T, E any] struct {
	base    []T
	version uint64 // of base; 0: unknown
	edits   []E
	made    []uint64 // the version that brought each edit
}

func (l *editedList[T, E]) offer(base []T, version uint64) {
	if version > l.version {
		l.base, l.version = base, version
	}
}

func (l *editedList[T, E]) add(partial bool, list []T, edits []E, version uint64) {
	if partial {
		l.edits, l.made = append(l.edits, edits...), append(l.made, slices.Repeat([]uint64{version}, len(edits))...)
		return
	}
	l.offer(list, version)
	l.edits, l.made = nil, nil
}

func (l *editedList[T, E]) stored(version uint64) {
	if n, _ := slices.BinarySearch(l.made, version+1); l.version == 0 {
		l.edits, l.made = slices.Delete(l.edits, 0, n), slices.Delete(l.made, 0, n)
	}
}

// Stored promises that a missing base will be of this version or newer, and drops the edits in it.
func (h *History) Stored(version uint64) {
	h.backs.stored(version)
	h.xattrs.stored(version)
}

// Base offers a whole record, at any time. The newest one is used.
func (h *History) Base(in *Inode, version uint64) {
	h.backs.offer(slices.Collect(in.AllBacks()), version)
	h.xattrs.offer(in.Xattrs, version)
}

// Add takes the next partial record of the journal.
func (h *History) Add(in *Inode, version uint64, d *Delta) {
	for i := range d.Xattrs {
		d.Xattrs[i].Val = bytes.Clone(d.Xattrs[i].Val) // the journal's read buffer is reused
	}
	h.version, h.leading = version, in.Backs
	h.backs.add(d.PartialBacks, in.Backs, d.Backs, version)
	h.xattrs.add(d.PartialXattrs, in.Xattrs, d.Xattrs, version)
}

// Version is that of the record whose lists Lists returns.
func (h *History) Version() uint64 { return h.version }

// HasBase reports whether Lists is complete.
func (h *History) HasBase() bool { return h.backs.version != 0 && h.xattrs.version != 0 }

// Lists returns the inode's back-pointers and xattrs.
func (h *History) Lists() ([]Backpointer, []wire.KV) { return h.allBacks(), h.allXattrs() }

// Restore gives in these lists.
func (h *History) Restore(in *Inode) {
	in.Backs, in.Xattrs = h.Lists()
	in.spillBacks()
}

func (h *History) allBacks() []Backpointer {
	var set backSet
	for _, b := range h.backs.base {
		set.add(b)
	}
	for _, e := range h.backs.edits {
		if e.Removed {
			set.remove(e.Back)
		} else {
			set.add(e.Back)
		}
	}
	for _, b := range h.leading {
		set.remove(b)
	}
	return slices.AppendSeq(slices.Clone(h.leading), set.all)
}

func (h *History) allXattrs() (list []wire.KV) {
	values := map[string][]byte{}
	for _, kv := range h.xattrs.base {
		values[kv.Key] = kv.Val
	}
	for _, e := range h.xattrs.edits {
		if e.Removed {
			delete(values, e.Key)
		} else {
			values[e.Key] = e.Val
		}
	}
	for _, key := range slices.Sorted(maps.Keys(values)) {
		list = append(list, wire.KV{Key: key, Val: values[key]})
	}
	return list
}

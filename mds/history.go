package mds

import (
	"bytes"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// DeltaRecord says what a journal entry's record of a dentry leaves out.
type DeltaRecord = recordDelta

// RecordHistory rebuilds the large lists of one inode from a whole record and the edits in the
// journal. Edits are idempotent, so the whole record may be of any version from the one before the
// first edit to the last.
type RecordHistory struct {
	version uint64    // of the last record given to Add
	leading []backRec // its back-pointers
	backs   editedList[backRec, backEdit]
	xattrs  editedList[wire.KV, xattrEdit]
}

type editedList[T, E any] struct {
	base    []T
	version uint64 // of base; 0: unknown
	edits   []E
}

func (l *editedList[T, E]) offer(base []T, version uint64) {
	if version > l.version {
		l.base, l.version = base, version
	}
}

func (l *editedList[T, E]) add(partial bool, list []T, edits []E, version uint64) {
	if partial {
		l.edits = append(l.edits, edits...)
		return
	}
	l.offer(list, version)
	l.edits = nil
}

// Base offers a whole record of a home dentry, at any time. The newest one is used.
func (h *RecordHistory) Base(rec *DentryRecord) {
	h.backs.offer(rec.Inode.Backs, rec.Version)
	h.xattrs.offer(rec.Inode.Xattrs, rec.Version)
}

// Add takes the next partial record of the journal.
func (h *RecordHistory) Add(rec *DentryRecord, d *DeltaRecord) {
	for i := range d.Xattrs {
		d.Xattrs[i].Val = bytes.Clone(d.Xattrs[i].Val) // the journal's read buffer is reused
	}
	h.version, h.leading = rec.Version, rec.Inode.Backs
	h.backs.add(d.PartialBacks, rec.Inode.Backs, d.Backs, rec.Version)
	h.xattrs.add(d.PartialXattrs, rec.Inode.Xattrs, d.Xattrs, rec.Version)
}

// Version is that of the record whose lists Lists returns.
func (h *RecordHistory) Version() uint64 { return h.version }

// HasBase reports whether Lists is complete.
func (h *RecordHistory) HasBase() bool { return h.backs.version != 0 && h.xattrs.version != 0 }

// Lists returns the inode's back-pointers and xattrs.
func (h *RecordHistory) Lists() ([]BackPointer, []wire.KV) { return h.allBacks(), h.allXattrs() }

func (h *RecordHistory) allBacks() []backRec {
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

func (h *RecordHistory) allXattrs() (list []wire.KV) {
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

package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// DeltaRecord says what a journal entry's record of a dentry leaves out.
type DeltaRecord = record.Delta

// RecordHistory rebuilds the large lists of an inode for tools.
type RecordHistory struct{ record.History }

func listsOf(rec *DentryRecord) *record.Inode {
	in := &record.Inode{Xattrs: rec.Inode.Xattrs}
	for _, b := range rec.Inode.Backs {
		in.Backs = append(in.Backs, record.Backpointer(b))
	}
	return in
}

// Base offers a whole record of a home dentry, at any time. The newest one is used.
func (h *RecordHistory) Base(rec *DentryRecord) { h.History.Base(listsOf(rec), rec.Version) }

// Add takes the next partial record of the journal.
func (h *RecordHistory) Add(rec *DentryRecord, d *DeltaRecord) {
	h.History.Add(listsOf(rec), rec.Version, d)
}

// Lists returns the inode's back-pointers and xattrs.
func (h *RecordHistory) Lists() (backs []BackPointer, xattrs []wire.KV) {
	all, xattrs := h.History.Lists()
	for _, b := range all {
		backs = append(backs, BackPointer(b))
	}
	return backs, xattrs
}

package fsck

import (
	"errors"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// partialRecords holds the history of each dentry whose newest journal record leaves out
// back-pointers or xattrs. Objects and journals are read in any order.
type partialRecords map[dentryKey]*mds.RecordHistory

var errNoInode = errors.New("edits without an inode")

type dentryKey struct {
	dir  wire.Ino
	name string
}

// stored takes a record of a dirfrag object.
func (p partialRecords) stored(d *dir, what string, rec *mds.DentryRecord) {
	if h := p[dentryKey{d.ino, what}]; h != nil && rec.Inode != nil {
		h.Base(rec)
	}
}

// journaled takes a record of a journal before the model does. delta is nil for a whole one.
func (p partialRecords) journaled(d *dir, what string, rec *mds.DentryRecord, delta *mds.DeltaRecord) error {
	key := dentryKey{d.ino, what}
	h := p[key]
	switch {
	case h != nil && rec.Version <= h.Version(): // from a rank that had the directory earlier
		return nil
	case delta == nil:
		delete(p, key)
		return nil
	case rec.Inode == nil:
		return errNoInode
	case h == nil:
		h = &mds.RecordHistory{}
		p[key] = h
		if n := d.names[what]; n != nil && n.home() {
			h.Base(&n.rec)
		}
	}
	h.Add(rec, delta)
	return nil
}

// completeRecords fills in what the journal left out, and reports records that lack their base.
func (m *Model) completeRecords() {
	for key, h := range m.partial {
		n := m.dirs[key.dir].names[key.name]
		if n == nil || !n.home() || n.rec.Version != h.Version() {
			continue
		}
		n.rec.Inode.Backs, n.rec.Inode.Xattrs = h.Lists()
		if !h.HasBase() {
			n.bad = "the journal edits a record that is missing or unreadable in the directory's object"
		}
	}
}

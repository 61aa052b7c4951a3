package record

import (
	"bytes"

	"github.com/capstan-fs/capstan/wire"
)

// Two lists of an inode can be large: back-pointers and xattrs. A journal entry leaves a large list
// out of the inode's record and carries the edits since the previous record of the same dentry.
// Dirfrag objects always hold whole records; history.go applies the edits to them.

// largeXattrs is the size from which an inode's xattrs are journaled as edits.
const largeXattrs = 2 << 10

// Delta says what an entry's record of a dentry leaves out.
type Delta struct {
	PartialBacks  bool // the record has the leading back-pointers only
	Backs         []backEdit
	PartialXattrs bool // the record has no xattrs
	Xattrs        []xattrEdit
}

type backEdit struct {
	Back    Backpointer
	Removed bool
}

type xattrEdit struct {
	Key     string
	Val     []byte
	Removed bool
}

// largeLists is the cache state of an inode that has a large list.
type largeLists struct {
	backs       backSet
	backEdits   []backEdit // since the last entry
	backsStored bool       // this rank's journal or links directory has the list that they apply to

	xattrs   []wire.KV // as journaled last; xattr lists are never changed in place
	xattrsIn ID        // the record that journaled them
}

// ID names one version of one dentry.
type ID struct {
	Dir     wire.Ino
	Version uint64
}

func (v *Inode) large() *largeLists {
	if v.extra == nil {
		return nil
	}
	return v.extra.lists
}

// JournalWhole makes the next entry carry the whole record: the inode came from another rank, or its
// directory object is damaged.
func (v *Inode) JournalWhole() {
	if l := v.large(); l != nil {
		l.backsStored, l.xattrsIn = false, ID{}
	}
}

func (v *Inode) hasLargeXattrs() bool {
	n := 0
	for i := 0; i < len(v.Xattrs) && n < largeXattrs; i++ {
		n += len(v.Xattrs[i].Key) + len(v.Xattrs[i].Val)
	}
	return n >= largeXattrs
}

// TakeDelta returns what record next may leave out, or nil. previous is the record that it replaces.
// linked says that the inode is a file in a links directory.
func (v *Inode) TakeDelta(previous, next ID, linked bool) *Delta {
	backs, xattrs := v.spilledBacks() > 0, v.hasLargeXattrs()
	if !backs && !xattrs {
		if v.large() != nil {
			v.extra.lists = nil
		}
		return nil
	}
	l, d := v.ensureLarge(), &Delta{}
	if backs && l.backsStored && linked {
		d.PartialBacks, d.Backs = true, l.backEdits
	}
	if xattrs && l.xattrsIn == previous {
		d.PartialXattrs, d.Xattrs = true, diffXattrs(l.xattrs, v.Xattrs)
	}
	l.backEdits, l.backsStored, l.xattrs, l.xattrsIn = nil, linked, v.Xattrs, next
	if !d.PartialBacks && !d.PartialXattrs {
		return nil
	}
	return d
}

// diffXattrs lists the edits that turn one sorted list into another.
func diffXattrs(from, to []wire.KV) (edits []xattrEdit) {
	for len(from) > 0 || len(to) > 0 {
		switch {
		case len(to) == 0 || len(from) > 0 && from[0].Key < to[0].Key:
			edits, from = append(edits, xattrEdit{Key: from[0].Key, Removed: true}), from[1:]
		case len(from) == 0 || to[0].Key < from[0].Key:
			edits, to = append(edits, xattrEdit{Key: to[0].Key, Val: to[0].Val}), to[1:]
		default:
			if !bytes.Equal(from[0].Val, to[0].Val) {
				edits = append(edits, xattrEdit{Key: to[0].Key, Val: to[0].Val})
			}
			from, to = from[1:], to[1:]
		}
	}
	return edits
}

func (d Delta) put(b []byte) []byte {
	d.Backs, d.Xattrs = orEmpty(d.Backs), orEmpty(d.Xattrs)
	return putRecord(b, &d)
}

func (v *Inode) ensureLarge() *largeLists {
	if v.ensureExtra().lists == nil {
		v.extra.lists = &largeLists{}
	}
	return v.extra.lists
}

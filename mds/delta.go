package mds

import (
	"bytes"

	"github.com/capstan-fs/capstan/wire"
)

// Two lists of an inode can be large: back-pointers and xattrs. A journal entry leaves a large list
// out of the inode's record and carries the edits since the previous record of the same dentry.
// Dirfrag objects always hold whole records; history.go applies the edits to them.

// largeXattrs is the size from which an inode's xattrs are journaled as edits.
const largeXattrs = 2 << 10

// recordDelta says what an entry's record of a dentry leaves out.
type recordDelta struct {
	PartialBacks  bool // the record has the leading back-pointers only
	Backs         []backEdit
	PartialXattrs bool // the record has no xattrs
	Xattrs        []xattrEdit
}

type backEdit struct {
	Back    backRec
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
	xattrsIn recordID  // the record that journaled them
}

// recordID names one version of one dentry.
type recordID struct {
	dir     wire.Ino
	version uint64
}

func (d *dentry) recordID() recordID { return recordID{d.dir.in.ino(), d.version} }

func (v *inodeRec) large() *largeLists {
	if v.Room == nil {
		return nil
	}
	return v.Room.lists
}

func (v *inodeRec) ensureLarge() *largeLists {
	if v.Room == nil {
		v.Room = &inodeRoom{}
	}
	if v.Room.lists == nil {
		v.Room.lists = &largeLists{}
	}
	return v.Room.lists
}

// journalWhole makes the next entry carry the whole record: the inode came from another rank.
func (v *inodeRec) journalWhole() {
	if l := v.large(); l != nil {
		l.backsStored = false
	}
}

func (v *inodeRec) hasLargeXattrs() bool {
	n := 0
	for i := 0; i < len(v.Xattrs) && n < largeXattrs; i++ {
		n += len(v.Xattrs[i].Key) + len(v.Xattrs[i].Val)
	}
	return n >= largeXattrs
}

// takeDelta returns what the new record of dn may leave out, or nil. previous is the record that
// it replaces.
func takeDelta(dn *dentry, previous recordID) *recordDelta {
	if dn.kind != dnHome {
		return nil
	}
	v := &dn.in.rec
	backs, xattrs := v.spilledBacks() > 0, v.hasLargeXattrs()
	if !backs && !xattrs {
		if v.large() != nil {
			v.Room.lists = nil
		}
		return nil
	}
	l, d := v.ensureLarge(), &recordDelta{}
	if backs && l.backsStored && dn.in.linked() {
		d.PartialBacks, d.Backs = true, l.backEdits
	}
	if xattrs && l.xattrsIn == previous {
		d.PartialXattrs, d.Xattrs = true, diffXattrs(l.xattrs, v.Xattrs)
	}
	l.backEdits, l.backsStored, l.xattrs, l.xattrsIn = nil, dn.in.linked(), v.Xattrs, dn.recordID()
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

// putEntryDentry appends an entryDentry. d is nil for a whole record.
func putEntryDentry(b []byte, dn *dentry, d *recordDelta) []byte {
	if d == nil {
		return putNamedRecord(putArray(b, 3), dn)
	}
	v := &dn.in.rec
	lists, xattrs := v.Room.lists, v.Xattrs
	if d.PartialBacks {
		v.Room.lists = nil
	}
	if d.PartialXattrs {
		v.Xattrs = nil
	}
	b = putNamedRecord(putArray(b, 4), dn)
	v.Room.lists, v.Xattrs = lists, xattrs
	return d.put(b)
}

func putNamedRecord(b []byte, dn *dentry) []byte {
	b = putString(putUint(b, uint64(dn.dir.in.ino())), dn.name)
	return putNested(b, func(b []byte) []byte { return putDentry(b, dn) })
}

func (d *recordDelta) put(b []byte) []byte {
	b = putArray(putBool(putArray(b, 4), d.PartialBacks), len(d.Backs))
	for _, e := range d.Backs {
		b = putBool(e.Back.put(putArray(b, 2)), e.Removed)
	}
	b = putArray(putBool(b, d.PartialXattrs), len(d.Xattrs))
	for _, e := range d.Xattrs {
		b = putBool(putBytes(putString(putArray(b, 3), e.Key), e.Val), e.Removed)
	}
	return b
}

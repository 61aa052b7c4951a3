package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// listFile answers ObjList in short pages.
func (w *world) listFile(first wire.ObjectID, op *wire.ObjOp) []wire.ObjResult {
	const page = 50
	file, _, _ := wire.ParseDataObject(first.Name)
	l := wire.ObjListing{Next: op.Off + op.Len}
	for id := range w.store {
		if ino, i, ok := wire.ParseDataObject(id.Name); ok && ino == file && i >= op.Off && i < l.Next {
			l.Objects = append(l.Objects, wire.ListedObject{Index: i})
		}
	}
	slices.SortFunc(l.Objects, func(a, b wire.ListedObject) int { return cmp.Compare(a.Index, b.Index) })
	if len(l.Objects) > page {
		l.Objects, l.Next = l.Objects[:page], l.Objects[page].Index
	}
	return l.Results()
}

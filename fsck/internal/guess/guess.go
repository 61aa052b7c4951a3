// Package guess makes a file of data objects whose inode is lost. Objects record neither the layout of
// their file, nor its size, nor the origins of a clone. So most such files are guesses, which ranks do
// not serve until an administrator accepts them.
package guess

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Object is a data object that a listing has shown.
type Object struct {
	Index, Size uint64
	Pool        uint32
}

// Evidence is what is known about such a file.
type Evidence struct {
	Objects   []Object
	Inherited wire.Layout // of its directory; zero if there is none
	Counted   *uint64     // the size that a hard link counts, if there is one
	Holes     bool        // the first object has some
	Clone     bool        // it holds a snapshot
	HoldsLost bool        // so Clone may be wrong
	PoolLost  bool        // its pool has lost a PG
}

// Layout returns the likeliest one. It shows all bytes of the objects.
func (e Evidence) Layout(usual wire.Layout) wire.Layout {
	bytesIn := map[uint32]uint64{} // a file that was being moved has objects in two pools
	for _, o := range e.Objects {
		bytesIn[o.Pool] += o.Size
		if bytesIn[o.Pool] >= bytesIn[usual.Pool] {
			usual.Pool = o.Pool
		}
		usual = wire.PlainLayout(usual.Pool, max(usual.ObjectSize, uint32(o.Size)))
	}
	misfit := func(o Object) bool { return o.Pool != e.Inherited.Pool || o.Size > uint64(e.Inherited.ObjectSize) }
	if !e.Inherited.Valid() || slices.ContainsFunc(e.Objects, misfit) || e.dense(usual) && !e.dense(e.Inherited) {
		return usual
	}
	return e.Inherited
}

// End returns where the data ends under a layout.
func (e Evidence) End(l wire.Layout) (end uint64) {
	for _, o := range e.Objects {
		end = max(end, l.FileEnd(o.Index, o.Size))
	}
	return end
}

// dense reports whether the objects leave no gap under a layout.
func (e Evidence) dense(l wire.Layout) bool {
	stored := uint64(0)
	for _, o := range e.Objects {
		stored += o.Size
	}
	return stored == e.End(l)
}

// Doubt says why the objects may not be the file's content, or returns "".
func (e Evidence) Doubt() string {
	var first Object
	if len(e.Objects) > 0 {
		first = e.Objects[0]
	}
	beyondUnit := e.Inherited.Striped() && first.Size > e.Inherited.Run()
	switch {
	case e.Clone:
		return "it was a clone, and the data that it shared is missing"
	case len(e.Objects) > 1, first.Index > 0, beyondUnit, e.Holes && first.Size > wire.MinStripeUnit:
		return "its layout is lost, so its data may be in the wrong order"
	case e.Counted != nil && *e.Counted != first.Size, e.Counted == nil && first.Size == 0:
		return "its objects do not have all its data"
	case e.Counted != nil:
		return ""
	case e.PoolLost:
		return "its size is lost, and more of its data may have been in a lost PG"
	case e.HoldsLost:
		return "it may have been a clone, with more data in a snapshot"
	}
	return ""
}

// SetDoubt records the result of Doubt in an inode.
func SetDoubt(in *mds.InodeRecord, doubt string) {
	if doubt != "" {
		in.Xattrs = xattr.Set(in.Xattrs, lostdata.GuessedXattr, []byte(doubt))
	}
}

// DoubtOf returns what SetDoubt has recorded, unless it has been accepted.
func DoubtOf(in *mds.InodeRecord) string {
	doubt, _ := xattr.Get(in.Xattrs, lostdata.GuessedXattr)
	return string(doubt)
}

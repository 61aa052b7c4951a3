package rankjournal

import (
	"fmt"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// Prefix begins the names of a rank's journal objects.
func Prefix(r wire.Rank) string { return fmt.Sprintf("journal.%d", r) }

// Location addresses the objects of one rank's journal.
type Location struct {
	Pool uint32
	Rank wire.Rank
}

// HeaderObject is the object that holds the journal.Header.
func (l Location) HeaderObject() wire.ObjectID {
	return wire.ObjectID{Pool: l.Pool, Name: journal.HeadName(Prefix(l.Rank))}
}

// DataObject is the object that holds the positions from index*journal.ObjectBytes on.
func (l Location) DataObject(index uint64) wire.ObjectID {
	return wire.ObjectID{Pool: l.Pool, Name: journal.ObjectName(Prefix(l.Rank), index)}
}

// HeaderRead returns the request that reads the header, for journal.DecodeHeader.
func (l Location) HeaderRead() (wire.ObjectID, []wire.ObjOp) {
	return l.HeaderObject(), []wire.ObjOp{{Kind: wire.ObjRead, Len: journal.EncodedHeader}}
}

// DataRead returns the request that reads n bytes at off, or fewer if the object ends before that.
// It has one operation. n must be positive.
func (l Location) DataRead(off journal.Pos, n int) (wire.ObjectID, []wire.ObjOp) {
	p := journal.Pieces(off, n)[0]
	return l.DataObject(p.Index), []wire.ObjOp{{Kind: wire.ObjRead, Off: uint64(p.Off), Len: uint64(p.Len)}}
}

package wire

import (
	"fmt"
	"strconv"
	"strings"
)

// MaxListed is the most objects that one PG returns for an ObjList step.
const MaxListed = 256

// ListedObject is a data object that exists or has an uncommitted change.
type ListedObject struct {
	_msgpack  struct{} `msgpack:",as_array"`
	Index     uint64
	Size      uint64
	Allocated uint64
}

// ObjListing is the data of the answer to ObjList. An OSD lists the PG of the addressed object;
// the objecter asks every PG and merges their answers.
type ObjListing struct {
	_msgpack struct{}       `msgpack:",as_array"`
	Objects  []ListedObject // sorted by index
	Next     uint64         // the listing is complete below this index
	PGNum    uint32         // of the pool, in the map of the OSD that answered
}

// ListObjects returns the vector that lists a file's data objects with indexes in [from, to), at
// most perPG of each PG. It is addressed to the data object with index from.
func ListObjects(from, to uint64, perPG uint32) []ObjOp {
	return []ObjOp{{Kind: ObjList, Off: from, Len: to - from, Max: perPG}}
}

// Results encodes the listing as the answer to ListObjects.
func (l *ObjListing) Results() []ObjResult {
	return []ObjResult{{Data: appendFields(nil, l, usedFields)}}
}

// DecodeListing reads and validates the answer to ListObjects(from, to).
func DecodeListing(res []ObjResult, from, to uint64) (ObjListing, error) {
	var l ObjListing
	if len(res) != 1 {
		return l, fmt.Errorf("wire: object listing has %d results", len(res))
	}
	if err := Unmarshal(res[0].Data, &l); err != nil {
		return l, err
	}
	if l.Next <= from || l.Next > to {
		return l, fmt.Errorf("wire: listing of objects [%d, %d) ends at %d", from, to, l.Next)
	}
	for _, o := range l.Objects {
		if o.Index < from || o.Index >= l.Next {
			return l, fmt.Errorf("wire: listed object %d is outside [%d, %d)", o.Index, from, l.Next)
		}
		from = o.Index + 1
	}
	return l, nil
}

// ParseDataObject reads a name that DataObject made.
func ParseDataObject(name string) (ino Ino, index uint64, ok bool) {
	file, block, _ := strings.Cut(name, ".")
	n, inoErr := strconv.ParseUint(file, 16, 64)
	index, indexErr := strconv.ParseUint(block, 16, 64)
	if inoErr != nil || indexErr != nil || DataObject(0, Ino(n), index).Name != name {
		return 0, 0, false
	}
	return Ino(n), index, true
}

package wire

import (
	"fmt"
	"strconv"
)

// What OSDs know of snapshots; see docs/internals/snapshots.md.

// SnapID numbers the snapshots of a cluster in the order of their instants. 0 is the live state.
type SnapID uint64

// MaxKeepRoots limits Keep.Roots.
const MaxKeepRoots = 8

// Keep tells an OSD which snapshots need the old state of an object that is about to change. It is
// never changed in place. A nil Keep means none.
type Keep struct {
	_msgpack struct{} `msgpack:",as_array"`
	ID       SnapID   // the newest of them
	Roots    []Ino    // their directories; empty: any
}

// Newest returns the ID, or 0 if k is nil.
func (k *Keep) Newest() SnapID {
	if k == nil {
		return 0
	}
	return k.ID
}

// layerPrefixLen is the length of what LayerName puts before the object's name.
const layerPrefixLen = len("@0123456789abcdef.")

// LayerName names the object that keeps what another has lost since a snapshot. Both lie in one PG.
func LayerName(id SnapID, object string) string { return fmt.Sprintf("@%016x.%s", uint64(id), object) }

// ParseLayer reads a name that LayerName made. For any other it returns 0 and that name.
func ParseLayer(name string) (id SnapID, object string) {
	if len(name) > layerPrefixLen && name[0] == '@' && name[layerPrefixLen-1] == '.' {
		if n, err := strconv.ParseUint(name[1:layerPrefixLen-1], 16, 64); err == nil && n != 0 {
			return SnapID(n), name[layerPrefixLen:]
		}
	}
	return 0, name
}

// MaxSwept limits the snapshots of one ObjLayers step.
const MaxSwept = 256

// ListLayers returns the step that lists the layers of some snapshots, beginning after the layer of the
// given name. ids must be ascending.
func ListLayers(ids []SnapID, after string) ObjOp {
	op := ObjOp{Kind: ObjLayers, From: after, Max: MaxListed}
	for _, id := range ids {
		op.Keys = append(op.Keys, LayerName(id, ""))
	}
	return op
}

// LayerListing is the data of the answer to ObjLayers.
type LayerListing struct {
	_msgpack struct{} `msgpack:",as_array"`
	Layers   []ListedLayer
	More     bool
	PGNum    uint32 // of the pool, in the map of the OSD that answered
}

// ListedLayer is one layer of a snapshot.
type ListedLayer struct {
	_msgpack struct{} `msgpack:",as_array"`
	Snap     SnapID
	Object   string
	Roots    []Ino  // of the Keep that made it
	Bytes    uint64 // of old data
}

// MaxOrigins limits the origins of a clone. Each clone of a clone adds one.
const MaxOrigins = 8

// MaxCloneObject is the largest object size of a clone. Its first write copies an object in one operation.
const MaxCloneObject = 8 << 20

// Origin is a file in a snapshot. Up to Size, it provides the objects that a clone lacks.
type Origin struct {
	_msgpack struct{} `msgpack:",as_array"`
	Ino      Ino
	Snap     SnapID
	Size     uint64
	Ticket   *FileTicket // for a key with a path; not stored
}

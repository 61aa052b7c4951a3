package layers

import (
	"encoding/binary"
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Head is the record of a live object.
type Head struct {
	Born   wire.SnapID   // the object is absent from this snapshot and earlier ones
	Layers []wire.SnapID // ascending
	// Removed objects stay as long as they have layers, so that a removal copies nothing.
	Removed bool
}

// HeadOf returns the record of an object, which is zero if it has none.
func HeadOf(s Store, name string) (Head, error) {
	if b, ok := s.Xattr(name, HeadXattr); ok {
		return DecodeHead(b)
	}
	return Head{}, nil
}

var errHead = errors.New("layers: the record of the object is damaged")

// DecodeHead reads the value of HeadXattr. Every operation on the object does that, also with a
// thousand layers, so the record is a row of varints: Removed, Born, and the distances between the layers.
func DecodeHead(b []byte) (Head, error) {
	if len(b) < 2 || b[0] > 1 {
		return Head{}, errHead
	}
	born, n := binary.Uvarint(b[1:])
	if n <= 0 {
		return Head{}, errHead
	}
	h, id := Head{Born: wire.SnapID(born), Removed: b[0] == 1}, wire.SnapID(0)
	if b = b[1+n:]; len(b) > 0 {
		h.Layers = make([]wire.SnapID, 0, len(b))
	}
	for ; len(b) > 0; b = b[n:] {
		var distance uint64
		if distance, n = binary.Uvarint(b); n <= 0 || id+wire.SnapID(distance) <= id {
			return Head{}, errHead
		}
		id += wire.SnapID(distance)
		h.Layers = append(h.Layers, id)
	}
	return h, nil
}

// store returns the step that sets HeadXattr.
func (h *Head) store() wire.ObjOp {
	b, previous := binary.AppendUvarint([]byte{0}, uint64(h.Born)), wire.SnapID(0)
	if h.Removed {
		b[0] = 1
	}
	for _, id := range h.Layers {
		b, previous = binary.AppendUvarint(b, uint64(id-previous)), id
	}
	return setXattr(HeadXattr, b)
}

// newest is the latest snapshot whose state of the object does not depend on a further layer.
func (h *Head) newest() wire.SnapID { return h.before(len(h.Layers)) }

// before is the snapshot after which the range of layer i begins.
func (h *Head) before(i int) wire.SnapID {
	if i == 0 {
		return h.Born
	}
	return h.Layers[i-1]
}

// Current reports whether the object has not changed since the snapshot.
func (h *Head) Current(id wire.SnapID) bool { return id > h.newest() }

// Differs reports whether the object has changed between two snapshots.
func (h *Head) Differs(a, b wire.SnapID) bool {
	return len(h.between(a, b)) > 0 || min(a, b) <= h.Born && h.Born < max(a, b)
}

func (h *Head) between(a, b wire.SnapID) []wire.SnapID {
	from, _ := slices.BinarySearch(h.Layers, min(a, b))
	to, _ := slices.BinarySearch(h.Layers, max(a, b))
	return h.Layers[from:to]
}

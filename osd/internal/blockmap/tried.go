package blockmap

import (
	"bytes"
	"encoding/binary"

	"github.com/capstan-fs/capstan/wire"
)

// TriedXattr marks a replicated object that compression did not shrink (CP5). It holds the version of
// the entry that set it, so any later change makes it void, at no cost to that change.
const TriedXattr = "ec.tried"

func triedMark(v wire.Version) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, v.Interval), v.N)
}

// TriedStep returns the step that marks an object in the entry v.
func TriedStep(v wire.Version) wire.ObjOp {
	mark := triedMark(v)
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: TriedXattr, Data: mark, DataLen: uint32(len(mark))}
}

// Marks reports whether a value of TriedXattr holds for this version of its object.
func Marks(value []byte, v wire.Version) bool { return bytes.Equal(value, triedMark(v)) }

// Reserved reports whether an xattr is the coder's. Clients can neither see nor change it.
func Reserved(key string) bool { return key == Xattr || key == TriedXattr }

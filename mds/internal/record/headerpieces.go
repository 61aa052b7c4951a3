package record

import (
	"errors"
	"slices"
	"strconv"

	"github.com/capstan-fs/capstan/wire"
)

// A header with many owners can be larger than an object's xattr. It then continues in "header.1",
// "header.2" and so on, up to the first piece that is not full.

func pieceName(i int) string {
	if i == 0 {
		return HeaderXattr
	}
	return HeaderXattr + "." + strconv.Itoa(i)
}

// StoreHeader appends the operations that store an encoded header.
func StoreHeader(ops []wire.ObjOp, encoded []byte) []wire.ObjOp {
	for i := 0; ; i++ {
		n := min(len(encoded), wire.MaxXattrs)
		ops = append(ops, wire.ObjOp{Kind: wire.ObjSetXattr, Key: pieceName(i), Data: encoded[:n], DataLen: uint32(n)})
		encoded = encoded[n:]
		if n < wire.MaxXattrs {
			return ops
		}
	}
}

// StoredHeader returns the encoded header among the xattrs of a dirfrag object.
func StoredHeader(xattrs []wire.KV) (encoded []byte, err error) {
	for i := 0; len(encoded) == i*wire.MaxXattrs; i++ {
		at := slices.IndexFunc(xattrs, func(kv wire.KV) bool { return kv.Key == pieceName(i) })
		if at < 0 {
			return nil, errors.New("no " + pieceName(i))
		}
		encoded = append(encoded, xattrs[at].Val...)
	}
	return encoded, nil
}

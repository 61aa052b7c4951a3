package record

import (
	"bytes"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestAHeaderIsReadWithoutThePiecesOfALargerOne(t *testing.T) {
	var xattrs []wire.KV // the first of a name counts
	for i, size := range []int{2*wire.MaxXattrs + 1, wire.MaxXattrs, wire.MaxXattrs - 1, 20} {
		header := bytes.Repeat([]byte{byte(i)}, size)
		for _, op := range StoreHeader(nil, header) {
			xattrs = append([]wire.KV{{Key: op.Key, Val: op.Data}}, xattrs...)
		}
		if got, err := StoredHeader(xattrs); err != nil || !bytes.Equal(got, header) {
			t.Errorf("%d bytes read back as %d: %v", size, len(got), err)
		}
	}
}

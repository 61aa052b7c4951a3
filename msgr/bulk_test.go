package msgr

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestASharedFieldIsQueuedWithoutACopyAndArrivesAsUsual(t *testing.T) {
	for _, size := range []int{inlineData + 1, 1 << 20} {
		sent := &wire.MonMaps{OSDBase: 7, OSDDelta: bytes.Repeat([]byte{0xc0}, size), FSMap: []byte("fs"), Keys: &wire.KeyMap{Epoch: 3}}
		var q queue
		h := header{typ: sent.WireType(), level: wire.CurrentLevel, shared: &sent.OSDDelta}
		n, err := q.frame(&h, sent, nil)
		if err != nil {
			t.Fatal(err)
		}
		if &q.segs[1][0] != &sent.OSDDelta[0] {
			t.Error("the queue has a copy")
		}
		var got Frame
		if read, err := cut(bytes.Join(q.rest(), nil), DefaultLimits, &got, &h); err != nil || read != n || !reflect.DeepEqual(got.Msg, sent) {
			t.Errorf("a field of %d bytes: read %d of %d bytes: %v", size, read, n, err)
		}
	}
}

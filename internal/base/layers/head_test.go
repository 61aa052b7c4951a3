package layers

import (
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestHeadFormat(t *testing.T) {
	h, stored := Head{Born: 300, Layers: []wire.SnapID{301, 302, 1000}, Removed: true}, "\x01\xac\x02\xad\x02\x01\xba\x05"
	if got := h.store().Data; string(got) != stored {
		t.Errorf("it is stored as %q", got)
	}
	if got, err := DecodeHead([]byte(stored)); err != nil || !reflect.DeepEqual(got, h) {
		t.Errorf("it is read as %+v, %v", got, err)
	}
	for _, damaged := range []string{"", "\x00", "\x02\x00", "\x00\x80", "\x00\x00\x01\x00", stored[:len(stored)-1]} {
		if got, err := DecodeHead([]byte(damaged)); err == nil {
			t.Errorf("%q is read as %+v", damaged, got)
		}
	}
}

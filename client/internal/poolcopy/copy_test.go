package poolcopy

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestWritesLeaveHolesAndNoData(t *testing.T) {
	const off = 100
	for _, c := range []struct {
		data    string
		extents []wire.Extent
		want    string
	}{
		{"abcd", []wire.Extent{{Off: 100, Len: 4}}, "100:abcd "},
		{"a\x00\x00d\x00", []wire.Extent{{Off: 100, Len: 1}, {Off: 103, Len: 1}}, "100:a 103:d "},
		{"ab", []wire.Extent{{Off: 90, Len: 4096}, {Off: 8192, Len: 1}}, "100:ab "}, // a clone's origin is cut short
		{"\x00\x00", nil, ""},
		{"a\x00c", []wire.Extent{{Off: 100, Len: 1}}, "refused"},
	} {
		writes, err := planWrites(off, []byte(c.data), c.extents)
		got := ""
		for _, w := range writes {
			got += fmt.Sprintf("%d:%s ", w.Off, w.Data)
		}
		if err != nil {
			got = "refused"
		}
		if got != c.want {
			t.Errorf("%q with the extents %v: %q, want %q", c.data, c.extents, got, c.want)
		}
	}
}

package guess

import (
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestOnlyEvidenceMakesAFileCertain(t *testing.T) {
	const mib = 1 << 20
	plain := wire.PlainLayout(2, 4*mib)
	striped := wire.Layout{Pool: 2, ObjectSize: 4 * mib, StripeUnit: mib, StripeCount: 2}
	sized := func(sizes ...uint64) (objects []Object) {
		for i, size := range sizes {
			objects = append(objects, Object{Index: uint64(i), Size: size, Pool: 2})
		}
		return objects
	}
	for _, c := range []struct {
		name   string
		e      Evidence
		layout wire.Layout
		doubt  string
	}{
		{"one object", Evidence{Objects: sized(2 * mib)}, plain, ""},
		{"within a stripe unit", Evidence{Objects: sized(100), Inherited: striped}, striped, ""},
		{"beyond a stripe unit", Evidence{Objects: sized(2 * mib), Inherited: striped}, plain, "order"},
		{"holes", Evidence{Objects: sized(2 * mib), Holes: true}, plain, "order"},
		{"no first object", Evidence{Objects: sized(0, 100)[1:]}, plain, "order"},
		{"two objects", Evidence{Objects: sized(4*mib, 100)}, plain, "order"},
		{"striped like its directory", Evidence{Objects: sized(4*mib, 4*mib, mib, mib), Inherited: striped}, striped, "order"},
		{"older than that layout", Evidence{Objects: sized(4*mib, 4*mib, 2*mib), Inherited: striped}, plain, "order"},
		{"larger objects", Evidence{Objects: sized(8*mib, 1), Inherited: striped}, wire.PlainLayout(2, 8*mib), "order"},
		{"clone", Evidence{Objects: sized(100), Clone: true}, plain, "was a clone"},
		{"lost holds", Evidence{Objects: sized(100), HoldsLost: true}, plain, "may have been a clone"},
		{"lost PG", Evidence{Objects: sized(100), PoolLost: true}, plain, "lost PG"},
		{"a link knows the size", Evidence{Objects: sized(100), PoolLost: true, Counted: new(uint64(100))}, plain, ""},
		{"linked and empty", Evidence{Counted: new(uint64(0))}, plain, ""},
		{"linked and inline", Evidence{Counted: new(uint64(100))}, plain, "all its data"},
		{"nothing", Evidence{}, plain, "all its data"},
	} {
		layout, doubt := c.e.Layout(plain), c.e.Doubt()
		if layout != c.layout || !strings.Contains(doubt, c.doubt) || (doubt == "") != (c.doubt == "") {
			t.Errorf("%s: %+v and %q, want %+v and %q", c.name, layout, doubt, c.layout, c.doubt)
		}
	}
}

package osd

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestAChangedKeyIsRepaired(t *testing.T) {
	for name, c := range map[string]struct {
		osd          int
		large, scrub bool
	}{
		"primary":       {},
		"member":        {osd: 1, scrub: true},
		"large primary": {large: true, scrub: true},
		"large member":  {osd: 1, large: true, scrub: true},
	} {
		t.Run(name, func(t *testing.T) {
			w := newTrio(t)
			var pairs []wire.KV
			for i := range 80 {
				pairs = append(pairs, wire.KV{Key: fmt.Sprintf("key%02d", i), Val: []byte("value")})
			}
			w.op("o", wire.ObjOp{Kind: wire.ObjOmapSet, Pairs: pairs})
			if c.large {
				for _, o := range w.osds {
					o.env.OmapPart = 400
				}
			}
			stored := w.stores[c.osd].obj(testPG, "o")
			delete(stored.omap, "key40")
			stored.damageKey("key4p")

			w.op("o", wire.ObjOp{Kind: wire.ObjOmapRange, Max: 99})
			if c.scrub {
				w.scrub(true, false)
			}
			w.run(3)
			if got := w.stored(c.osd, "o"); got != show(pairs, nil) || w.osds[0].pgs[testPG].repairs.Unfound("o") {
				t.Errorf("it is unfound, or has other pairs: %s", got)
			}
		})
	}
}

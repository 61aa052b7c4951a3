package clustermap

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

func TestAFallingReweightPlacesOnlyItsOwnPGsAgain(t *testing.T) {
	const pgs = 500
	m := sample(t, 50)
	for _, c := range []struct {
		id       wire.OSDID
		reweight uint32
		inherits bool
	}{{1, 0, true}, {2, crush.One / 2, true}, {2, crush.One / 4, true}, {1, crush.One, false}} {
		var unaffected int
		for num := range uint32(pgs) {
			if !slices.Contains(m.Chosen(wire.PGID{Pool: 1, Num: num}), c.id) && c.inherits {
				unaffected++
			}
		}
		m = m.Next()
		o := m.OSDs[c.id]
		o.Reweight = c.reweight
		m.OSDs[c.id] = o
		if kept := len(m.Seal().placement().chosen); kept != unaffected {
			t.Errorf("%+v: %d choices are kept, want %d", c, kept, unaffected)
		}
		fresh := *m
		fresh.placer = &lazyPlacer{}
		for num := range uint32(pgs) {
			pg := wire.PGID{Pool: 1, Num: num}
			if got, want := m.Chosen(pg), fresh.Chosen(pg); !slices.Equal(got, want) {
				t.Fatalf("%+v: pg %v is on %v, want %v", c, pg, got, want)
			}
		}
	}
}

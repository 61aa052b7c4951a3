package clustermap

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestAnAwaitedOSDCountsWhicheverHasLeftLast(t *testing.T) {
	m := &OSDMap{OSDs: map[wire.OSDID]OSD{1: {Up: true}, 2: {}}}
	c := PGConfig{Former: []Former{{Member: Member{ID: 2}, Since: 5}, {Member: Member{ID: 1}, Since: 5}}}
	if id, down := m.AwaitedDown(c); !down || id != 2 {
		t.Errorf("got osd.%d and %t, although osd.2 is down", id, down)
	}
	m.OSDs[2] = OSD{Up: true}
	if id, down := m.AwaitedDown(c); down {
		t.Errorf("osd.%d counts as down", id)
	}
}

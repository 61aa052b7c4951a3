package monbackup

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

func plainMaps(epoch wire.Epoch) mapfile.Copy {
	return mapfile.Copy{
		OSD: &clustermap.OSDMap{Epoch: epoch, Pools: map[uint32]clustermap.Pool{1: {}, 2: {Coding: clustermap.Coding{K: 2, M: 2}}}},
		FS:  &clustermap.FSMap{Epoch: epoch},
	}
}

func recovered(t *testing.T, copies ...mapfile.Copy) mon.State {
	backup := plainMaps(1)
	r := NewRecovery(mon.State{OSD: backup.OSD, FS: backup.FS})
	for _, c := range copies {
		if err := r.Add(c); err != nil {
			t.Fatal(err)
		}
	}
	return r.state
}

func TestMapsThatHideAFeatureAreIgnoredInAnyOrder(t *testing.T) {
	copies := clustermap.Coding{K: 1, M: 2, Compression: clustermap.CompressionOn}
	for feature, turnOn := range map[string]func(mapfile.Copy){
		"coding":      func(c mapfile.Copy) { c.OSD.Pools[1] = c.OSD.Pools[2] },
		"compression": func(c mapfile.Copy) { c.OSD.Pools[2] = clustermap.Pool{Coding: copies} },
		"losses":      func(c mapfile.Copy) { c.OSD.Losses = []clustermap.Loss{{}} },
		"fence floor": func(c mapfile.Copy) { c.OSD.FenceFloor = 2 },
		"snapshots":   func(c mapfile.Copy) { c.FS.Snapshots = true },
	} {
		for _, epoch := range []wire.Epoch{7, 9} {
			older, whole, view := plainMaps(6), plainMaps(7), plainMaps(epoch)
			turnOn(older)
			turnOn(whole)
			for i, order := range [][]mapfile.Copy{{view, older, whole}, {view, whole, older}, {older, view, whole}, {whole, older, view}} {
				s := recovered(t, order...)
				if feature == "snapshots" && s.FS != whole.FS || feature != "snapshots" && s.OSD != whole.OSD {
					t.Errorf("%s, hidden in epoch %d, order %d: restores %+v and %+v", feature, epoch, i, s.OSD, s.FS)
				}
			}
		}
	}
}

func TestARemovedPoolTakesItsCodingAlong(t *testing.T) {
	newest := plainMaps(5)
	delete(newest.OSD.Pools, 2)
	if s := recovered(t, newest, plainMaps(4)); s.OSD != newest.OSD {
		t.Errorf("restores epoch %d", s.OSD.Epoch)
	}
}

package osd

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// A peer gets four heartbeats to answer, whenever its number was last heard from.
func TestEarlierSilenceDoesNotCountAgainstANewPeer(t *testing.T) {
	for name, absence := range map[string]func(w *trio, next *clustermap.OSDMap){
		"it shared no PG": func(w *trio, _ *clustermap.OSDMap) {
			m := testMap(2, 2, 0, 0, 1, 2)
			m.PGs = testMap(2, 2, 0, 0, 1).PGs
			w.osds[0].Step(&Event{Kind: EvMap, Now: w.now, Map: m})
			w.run(100)
		},
		"it was another process": func(w *trio, next *clustermap.OSDMap) {
			w.run(25)
			restarted := next.OSDs[2]
			restarted.Instance.Nonce++
			next.OSDs[2] = restarted
		},
	} {
		t.Run(name, func(t *testing.T) {
			w, next := newTrio(t), testMap(3, 3, 0, 0, 1, 2)
			w.frozen[2] = true
			absence(w, next)
			w.osds[0].Step(&Event{Kind: EvMap, Now: w.now, Map: next})
			w.run(30)
			if len(w.failed) > 0 {
				t.Errorf("reported within three heartbeats: %v", w.failed)
			}
			w.run(30)
			if !slices.Equal(slices.Compact(w.failed), []wire.OSDID{2}) {
				t.Errorf("reported within six heartbeats: %v", w.failed)
			}
		})
	}
}

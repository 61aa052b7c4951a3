package osdsim

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd"
)

// runAndForget plays the faults of the run's class, and then cuts all power. One disk comes back as it
// was earlier: a moment, as with a lost write cache, or seconds, as from an image.
func (w *World) runAndForget() {
	age := 1 + w.fate.Int64N([]int64{500 * ms, w.faultTime}[w.fate.IntN(2)])
	w.runFor(w.faultTime - age)
	n := w.nodes[w.fate.IntN(len(w.nodes))]
	image := n.store.Image()
	w.runFor(age)
	for i := 0; i < 200 && !w.isOneOfThree(n); i++ {
		w.runFor(100 * ms)
	}

	w.powerCut()
	if n.store.UUID() == image.UUID() && w.isOneOfThree(n) {
		w.forget(n, image)
	}
}

// powerCut ends all OSDs.
func (w *World) powerCut() {
	w.blackout = true
	for _, x := range w.nodes {
		x.crash()
	}
	w.runFor(5 * second) // until the last proposal has reached the monitors
	w.blackout = false
}

func (w *World) forget(n *node, image *osd.MemStore) {
	w.log("the disk of osd.%d goes back to an older state", n.id)
	w.ledger.goesBack(n, image)
	n.store = image
	n.forgot = true
	w.res.Forgot++
	w.afterFault()
}

// isOneOfThree reports whether each PG that has n as a member has two other members with their disks.
// In a power cut under load, one other member cannot tell the last acknowledged entries from those in
// flight (R10). late.go has no such limit.
func (w *World) isOneOfThree(n *node) bool {
	for _, cfg := range w.mon.M.PGs {
		others := 0
		for _, mb := range cfg.InSync {
			if mb.ID != n.id && w.nodes[mb.ID].store.UUID() == mb.UUID {
				others++
			}
		}
		if others < 2 && cfg.Has(clustermap.Member{ID: n.id, UUID: n.store.UUID()}) {
			return false
		}
	}
	return true
}

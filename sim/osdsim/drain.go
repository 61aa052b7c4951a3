package osdsim

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
)

// An operator takes an OSD away while everything else happens, as docs/guides/disks.md says: `osd drain` gives its share
// to others, it is stopped when no PG names it any more, and `osd rm` forgets it. Nothing of it comes back, its store is
// gone for the others, and all that the checkers ask is asked of those that are left.

// drain begins with it, and keeps looking until the run ends.
func (w *World) drain() {
	n := w.nodes[w.fate.IntN(len(w.nodes))]
	o, ok := w.mon.M.OSDs[n.id]
	if !ok {
		w.after(second, w.drain)
		return
	}
	w.log("the operator drains osd.%d", n.id)
	w.mon.now(&mon.OSDPlace{ID: n.id, In: o.In, Reweight: 0})
	var look func()
	look = func() {
		if !n.gone && !w.named(n) && !w.hasLastGoodPiece(n) {
			w.log("the operator stops osd.%d", n.id)
			n.gone = true
			n.crash()
		}
		if _, listed := w.mon.M.OSDs[n.id]; n.gone && listed { // a late boot message may undo its removal
			w.mon.Down(n.id)
			w.mon.now(&mon.OSDRemove{ID: n.id}) // refused while a proposal that was under way names it again
		}
		if _, listed := w.mon.M.OSDs[n.id]; n.gone && !listed {
			w.res.Drained = 1
		}
		w.after(300*ms, look)
	}
	w.after(300*ms, look)
}

// named: a PG has n as a member or a learner.
func (w *World) named(n *node) bool {
	is := func(m clustermap.Member) bool { return m.ID == n.id }
	for _, c := range w.mon.M.PGs {
		if slices.ContainsFunc(c.InSync, is) || slices.ContainsFunc(c.Learners, is) {
			return true
		}
	}
	return w.coded.holds(n)
}

// hasLastGoodPiece reports whether n has a piece that has rotted on all members. `osd rm` has the new
// copies read back, and refuses meanwhile (replication.md, R12).
func (w *World) hasLastGoodPiece(n *node) bool {
	for pg, cfg := range w.mon.M.PGs {
		members := w.membersOf(cfg)
		for _, member := range members {
			for _, ob := range member.store.ListObjects(pg, "", 1000) {
				for _, p := range badPieces(member.store, pg, ob.Name) {
					holds := func(x *node) bool { return p.goodIn(x.store, ob.Version) }
					if holds(n) && !slices.ContainsFunc(members, holds) {
						return true
					}
				}
			}
		}
	}
	return false
}

// undrained says what the operator still waits for.
func (w *World) undrained() string {
	for _, n := range w.nodes {
		if n.gone && w.named(n) {
			return fmt.Sprintf("osd.%d was removed, and a PG names it", n.id)
		}
	}
	if w.opt.Drain && w.res.Drained == 0 {
		return "no OSD has been drained and removed"
	}
	return ""
}

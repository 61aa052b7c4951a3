package osdsim

import "github.com/capstan-fs/capstan/osd"

// plenty is more than all objects of a run take.
const plenty = 1 << 40

// newStore is an empty disk.
func (w *World) newStore() *osd.MemStore {
	s := osd.NewMemStore(w.uuid())
	w.resize(s)
	return s
}

// resize gives a disk another size, where the run has small ones. What it holds stays, too much or not.
func (w *World) resize(s *osd.MemStore) {
	if w.room > 0 {
		s.SetTotal(4096 * uint64(w.room+w.rng.IntN(2*w.room)))
	}
}

// A disk makes what was submitted durable a few at a time, mostly within milliseconds, and stands
// still now and then. It is looked at only while it has something to do: to ask an idle one every
// two milliseconds was four of five events of a run.

// write sees to it that what the core has submitted becomes durable.
func (n *node) write() {
	if n.writing || n.store.Pending() == 0 {
		return
	}
	n.writing = true
	d := n.w.between(0, 4*ms)
	switch {
	case n.slowUntil > n.w.now:
		d = n.w.between(ms, 900*ms)
	case !n.w.healed && n.w.dice(0.4): // it stands still, and has done so for a while
		d = min(n.w.between(0, 300*ms), n.w.between(0, 300*ms))
	}
	n.commitIn(d)
}

func (n *node) commitIn(d int64) {
	life := n.life
	n.w.after(d, func() {
		if n.life == life {
			n.do(func() { n.commit(life) })
		}
	})
}

// commit makes some of it durable, and goes on with the rest.
func (n *node) commit(life uint64) {
	if n.life != life || n.core == nil {
		return
	}
	w, k := n.w, n.store.Pending()
	if k > 1 && !w.healed && w.dice(w.killAtCommit) { // exactly between two of them
		n.store.Commit(1)
		w.crashFor(n, w.away())
		return
	}
	if k > 0 {
		n.store.Commit(1 + w.rng.IntN(k))
		w.ledger.check(n)
		w.coded.checkRows(n)
	}
	if n.store.Pending() == 0 {
		n.writing = false
		return
	}
	d := w.between(ms/5, 4*ms)
	switch {
	case n.slowUntil > w.now:
		d = w.between(50*ms, 900*ms)
	case !w.healed && w.dice(0.01):
		d = w.between(0, 300*ms)
	}
	n.commitIn(d)
}

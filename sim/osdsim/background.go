package osdsim

import (
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// job runs a background job at some moment within took, and reports it at the end. So the store
// may change both before and after the job reads it.
func (n *node) job(f osd.Fetch, took int64) {
	w, life := n.w, n.life
	alive := func(do func()) func() {
		return func() {
			n.do(func() {
				if n.life == life {
					do()
				}
			})
		}
	}
	readAt := w.between(0, took)
	w.after(readAt, alive(func() {
		if _, _, err := f.Read[0].Fetch(nil); err != nil {
			w.fail("osd.%d: background job: %v", n.id, err)
		}
		w.after(took-readAt, alive(func() { n.step(&osd.Event{Kind: osd.EvFetched, Seq: f.ID}) }))
	}))
}

// scrubPeriod makes half of the runs without damage scrub all the time.
func (w *World) scrubPeriod() int64 {
	if w.opt.Ledger || w.weight[bRot]+w.weight[bDrift] > 0 || w.opt.Seed/uint64(len(classes))%2 == 1 {
		return 0
	}
	return second / 2
}

// announcePeriod is 0 in runs with a seeded bug, which play as an earlier release.
func (w *World) announcePeriod() int64 {
	if w.current() {
		return second
	}
	return 0
}

// checkScrubs fails the run if such a scrub finds anything.
func (n *node) checkScrubs(ev *osd.Event) {
	if m, ok := ev.Msg.(*wire.ScrubMap); ok && n.w.scrubPeriod() > 0 && n.w.coded == nil {
		if s := n.core.Scrubbed(m.PG); s.Bad+s.Differ+s.Unsure > 0 {
			n.w.fail("osd.%d: pg %v has no damage, and its scrub reports %+v", n.id, m.PG, s)
		}
	}
}

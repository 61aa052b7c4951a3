package osdsim

// With Options.Queues, links between OSDs are congested for a while, so that every message on them waits
// for many resend timeouts. Half of the power cuts also leave an OSD down for long.

const maxQueueNs = 4 * second

// congest fills the queues of one OSD's links, in one direction, and comes back.
func (w *World) congest() {
	if w.healed {
		return
	}
	n, outbound := w.fate.IntN(len(w.nodes)), w.fate.IntN(2) == 0
	wait, lasts := w.fate.Int64N(maxQueueNs), w.fate.Int64N(2*maxQueueNs)
	w.log("messages of osd.%d (outbound: %v) wait %d ms, for %d ms", n, outbound, wait/ms, lasts/ms)
	for other := range w.nodes {
		if outbound {
			w.queued[[2]int{n, other}] = wait
		} else {
			w.queued[[2]int{other, n}] = wait
		}
	}
	w.after(lasts, func() {
		clear(w.queued)
		w.after(w.fate.Int64N(maxQueueNs), w.congest)
	})
}

// lateness is what an OSD's boot after a power cut takes beyond the usual.
func (w *World) lateness() int64 {
	if w.opt.Queues && w.fate.IntN(2*len(w.nodes)) == 0 {
		return w.fate.Int64N(w.faultTime)
	}
	return 0
}

package lean

import "sync/atomic"

var spareWanted atomic.Bool

// WantSpare says that a goroutine is about to compute for milliseconds. With one processor, messages
// would wait for it. So the process gets a second one, until the calls have stopped for some seconds.
func WantSpare() { spareWanted.Store(true) }

// keepSpare keeps two processors, if there may be so many. It reports a change.
func (g *governor) keepSpare() bool {
	if g.procs > 2 || g.most < 2 {
		return false
	}
	raised := g.procs == 1
	g.procs, g.idle = 2, 0
	return raised
}

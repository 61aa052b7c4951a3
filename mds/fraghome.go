package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/timer"
)

// A part of another rank's directory that we have goes home when nobody has used it for long, so that the directory can
// become whole again. While it is here it is divided like any directory that grows: its fragments are within its range.
// It must be whole before it goes, as a directory's fragments have none themselves.

const partIdle = 30 // looks, one each Config.BalanceNs, in which nobody wanted anything of it

// partHomes is what a rank remembers of it.
type partHomes struct {
	due  timer.Timer // next look
	busy bool        // one is on its way
}

// tendParts looks after our parts of other ranks' directories.
func (r *Rank) tendParts() {
	if r.parts == 0 || r.now < r.partHomes.due.At() || r.state != stateActive || r.retiring {
		return // who retires hands over everything (evacuate.go)
	}
	r.timers.Set(&r.partHomes.due, r.now+r.cfg.BalanceNs)
	for _, m := range r.sortedMoves() {
		if !m.ofPart() || r.apart(m) {
			continue
		}
		m.idle++
		if in := r.cache.Inode(m.Ino); in != nil && in.Dir() != nil {
			if !r.heat.Idle(&in.Dir().Load) || in.Dir().Header.Entries > 2*uint64(r.cfg.DirSplit) {
				m.idle = 0 // large ones stay: who has the directory would only have to divide them
			}
		}
		if m.idle > partIdle && !r.partHomes.busy && r.exports[m.Ino] == nil && r.there(m.Rank) { // else its directory is on the way here
			r.partHomes.busy = true
			r.handOver(m.Ino, m.Rank, "nobody uses it", func(e errno) {
				r.partHomes.busy = false
				if m.idle = 0; e == eBUSY {
					m.idle = partIdle - 2 // it is being made whole
				}
			})
		}
	}
	r.settle()
}

// MustMerge reports whether d is a part that is to go home, and can if it is not divided.
func (r fragHost) MustMerge(d *cache.Dir) bool {
	t := r.partOf(d.Inode())
	return t != nil && t.whole && d.Header.Entries <= maxExport
}

// planWhole refuses to hand over a part that is divided, and has it made whole.
func (r *Rank) planWhole(q *request, in *cache.Inode) errno {
	t, d := r.partOf(in), in.Dir()
	switch {
	case t == nil || d == nil:
		return ok
	case d.Header.From != 0:
		return r.whenMoved(q, d)
	case len(d.Frags()) == 0:
		t.whole = true // it stays so on its way
		return ok
	case d.Header.Entries == 0:
		return r.dissolve(q, in)
	}
	if t.cedes = t.cedes || d.Header.Entries > uint64(r.cfg.ExportNames); t.cedes {
		t.whole = false
		r.cede(in.Ino())
		return eBUSY
	}
	t.whole = true
	r.frags.Consider(d)
	return eBUSY
}

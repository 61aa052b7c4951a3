package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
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
	if r.subtrees.NumImportedFrags() == 0 || r.env.Now < r.partHomes.due.At() || r.env.State != stateActive || r.env.Retiring() {
		return // who retires hands over everything (evacuate.go)
	}
	r.env.Timers.Set(&r.partHomes.due, r.env.Now+r.cfg.BalanceNs)
	for _, m := range r.subtrees.Sorted() {
		if !m.ImportedFrag() || r.subtrees.Apart(m) {
			continue
		}
		m.Idle++
		if in := r.cache.Inode(m.Ino); in != nil && in.Dir() != nil {
			if !r.heat.Idle(&in.Dir().Load) || in.Dir().Header.Entries > 2*uint64(r.cfg.DirSplit) {
				m.Idle = 0 // large ones stay: who has the directory would only have to divide them
			}
		}
		if m.Idle > partIdle && !r.partHomes.busy && r.exports[m.Ino] == nil && r.env.InService(m.Rank) { // else its directory is on the way here
			r.partHomes.busy = true
			r.handOver(m.Ino, m.Rank, "nobody uses it", func(e errno.Code) {
				r.partHomes.busy = false
				if m.Idle = 0; e == eBUSY {
					m.Idle = partIdle - 2 // it is being made whole
				}
			})
		}
	}
	r.settle()
}

// MustMerge reports whether d is a part that is to go home, and can if it is not divided.
func (r fragHost) MustMerge(d *cache.Dir) bool {
	t := r.subtrees.FragRow(d.Inode())
	return t != nil && t.MustMerge && d.Header.Entries <= maxExport
}

// planWhole refuses to hand over a part that is divided, and has it made whole.
func (r *Rank) planWhole(q *request.Request, in *cache.Inode) errno.Code {
	t, d := r.subtrees.FragRow(in), in.Dir()
	switch {
	case t == nil || d == nil:
		return ok
	case d.Header.From != 0:
		return q.AwaitSplit(d)
	case len(d.Frags()) == 0:
		t.MustMerge = true // it stays so on its way
		return ok
	case d.Header.Entries == 0:
		return r.dissolve(q, in)
	}
	if t.MustDetach = t.MustDetach || d.Header.Entries > uint64(r.cfg.ExportNames); t.MustDetach {
		t.MustMerge = false
		r.txns.DetachFrags(in.Ino())
		return eBUSY
	}
	t.MustMerge = true
	r.frags.Consider(d)
	return eBUSY
}

package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/timer"
)

const (
	// maxYieldNs is how long a request for a free range stays behind earlier waiters. It ends
	// cycles that the rank cannot see: see filelock.Table.Overtake.
	maxYieldNs = 2e9
	// yieldRestNs is the pause after a scan for each comparison that it made, which keeps the
	// scans of long queues to a small share of a processor.
	yieldRestNs = 500
)

// lockYields watches the files on which a blocking request may be yielding to earlier waiters.
type lockYields struct {
	files  []*cache.Inode
	listed map[*cache.Inode]bool
	due    timer.Timer // of the next scan
	rest   int64       // no scan before this
}

// changed notes a change of in's lock table. A new waiter there may close a cycle through any
// of the listed files.
func (y *lockYields) changed(timers *timer.Queue, in *cache.Inode, now int64) {
	if t := in.File().Locks; t != nil && t.MayYield() && !y.listed[in] {
		if y.listed == nil {
			y.listed = map[*cache.Inode]bool{}
		}
		y.files, y.listed[in] = append(y.files, in), true
	}
	if len(y.files) > 0 {
		timers.Set(&y.due, max(now, y.rest, 1))
	}
}

// endYields grants the requests that must yield no longer.
func (r *Rank) endYields() {
	y := &r.yields
	if !y.due.Due(r.env.Now) {
		return
	}
	r.env.Timers.Stop(&y.due)
	y.rest = r.env.Now + 1
	y.files = slices.DeleteFunc(y.files, func(in *cache.Inode) bool {
		keep := in.File() != nil && in.File().Locks != nil && r.overtakeOn(in)
		if !keep {
			delete(y.listed, in)
		}
		return !keep
	})
}

// overtakeOn scans one file and reports whether it must be scanned again.
func (r *Rank) overtakeOn(in *cache.Inode) (again bool) {
	y := &r.yields
	woken, cost := in.File().Locks.Overtake(func(w *filelock.Waiter) bool {
		q := r.flocking[w.Req]
		if q == nil {
			return false // its request is still on the way from another rank
		}
		if ext(q).lock.yieldUntil == 0 {
			ext(q).lock.yieldUntil = r.env.Now + maxYieldNs
		}
		if r.env.Now >= ext(q).lock.yieldUntil {
			return true
		}
		again = true
		r.env.Timers.Advance(&y.due, ext(q).lock.yieldUntil)
		return false
	})
	y.rest += int64(cost) * yieldRestNs
	if len(woken) == 0 {
		return again
	}
	r.grantFileLocks(in, woken, 0)
	return true
}

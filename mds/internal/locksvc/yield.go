package locksvc

import (
	"cmp"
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

// yields lists the files on which a blocking request may be yielding to earlier waiters.
type yields struct {
	files  []*cache.Inode
	listed map[*cache.Inode]bool
	due    timer.Timer // of the next scan
	rest   int64       // no scan before this
}

// watchYields notes a change of a table. A new waiter may close a cycle through any listed file.
func (x *Service) watchYields(in *cache.Inode) {
	y := &x.yields
	if table(in).MayYield() && !y.listed[in] {
		y.files, y.listed[in] = append(y.files, in), true
	}
	if len(y.files) > 0 {
		x.Env.Timers.Set(&y.due, max(x.Env.Now, y.rest, 1))
	}
}

// endYields grants the requests that must yield no longer.
func (x *Service) endYields() {
	y := &x.yields
	if !y.due.Due(x.Env.Now) {
		return
	}
	x.Env.Timers.Stop(&y.due)
	y.rest = x.Env.Now + 1
	y.files = slices.DeleteFunc(y.files, func(in *cache.Inode) bool {
		if table(in) == nil || !x.overtake(in) {
			delete(y.listed, in)
		}
		return !y.listed[in]
	})
}

// overtake scans one file and reports whether it must be scanned again.
func (x *Service) overtake(in *cache.Inode) (again bool) {
	granted, cost := table(in).Overtake(func(place *filelock.Waiter) bool {
		w := x.waiters[place.Req]
		if w == nil {
			return false // its request is still on the way from another rank
		}
		if w.yieldUntil = cmp.Or(w.yieldUntil, x.Env.Now+maxYieldNs); w.yieldUntil <= x.Env.Now {
			return true
		}
		again = true
		x.Env.Timers.Advance(&x.yields.due, w.yieldUntil)
		return false
	})
	x.reviewMissing(in)
	x.yields.rest += int64(cost) * yieldRestNs
	if len(granted) > 0 {
		x.changed(in, granted, 0)
	}
	return again || len(granted) > 0
}

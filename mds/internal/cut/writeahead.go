package cut

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/timer"
)

const (
	restNs         = 5e9 // a dirfrag is stored when it has not changed for one or two such periods
	restingFlushes = 4   // at a time
)

// WriteAhead stores the dirfrags that have stopped changing, in a cluster that uses snapshots. Their
// changes would otherwise stay only in the journal until that is full, and a cut would have to store them.
type WriteAhead struct {
	Env   *env.Env
	Cache *cache.Cache
	Log   *mdlog.Log

	period timer.Timer
	began  journal.Pos // the end of the journal when the period began
	pass   func() (ended bool)
}

// Run is for each step of an active rank.
func (w *WriteAhead) Run() {
	if w.period.Due(w.Env.Now) {
		w.Env.Timers.Stop(&w.period)
		w.beginPass(w.began)
	}
	if w.pass != nil && w.pass() {
		w.pass = nil
	}
	if w.pass == nil && w.period.At() == 0 && len(w.Cache.DirtyDirs()) > 0 {
		w.began = w.Log.End()
		w.Env.Timers.Set(&w.period, w.Env.Now+restNs)
	}
}

// Hurry begins to store all dirty dirfrags, resting or not, and counts them.
func (w *WriteAhead) Hurry() (dirty int) {
	if w.pass == nil {
		w.beginPass(w.Log.End())
	}
	for _, d := range w.Cache.DirtyDirs() {
		if d.Dirty() {
			dirty++
		}
	}
	return dirty
}

func (w *WriteAhead) beginPass(since journal.Pos) {
	resting := func(d *cache.Dir) bool { return d.Dirty() && d.LastChange() <= since && !w.Log.Full() }
	w.pass = each(w.Env, slices.Clone(w.Cache.DirtyDirs()), restingFlushes, resting, func(d *cache.Dir) bool {
		if resting(d) {
			w.Cache.Flush(d)
		}
		return resting(d)
	})
}

package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A series is the shards that one primary has placed within one interval, while no holder restarted.
// An older disk lacks what it was given after some moment, so within a series it lacks the newest
// shards. A few of those are witnesses for the whole series. A rebuilt shard joins a new series, so
// a primary that takes over in the middle of the repair still finds a missing witness.

const (
	// The counter of a shard's id has the series above these bits.
	seriesShift = 40
	// Shards that are sent together may become durable in another order, so one witness is too few.
	witnessesPerSeries = 4
	// maxSeries limits the series that are sampled for one holder. The newest are kept.
	maxSeries = 64
)

func seriesOf(id wire.Version) wire.Version {
	return wire.Version{Interval: id.Interval, N: id.N >> seriesShift}
}

// inPresentSeries reports whether this primary has made an id, and no holder has restarted since.
func (c *Coder) inPresentSeries(id wire.Version) bool { return seriesOf(id) == seriesOf(c.lastID) }

// noteRestarts begins a new series if an OSD that this primary may have given shards has restarted.
func (c *Coder) noteRestarts() {
	restarted := false
	for id, instance := range c.instances {
		restarted = restarted || c.env.Map.OSDs[id].Instance != instance
	}
	if restarted {
		c.lastID.N = (c.lastID.N>>seriesShift + 1) << seriesShift
		clear(c.instances)
	}
	for _, id := range c.wanted {
		c.instances[id] = c.env.Map.OSDs[id].Instance
	}
}

// series has the witnesses of one series on one holder.
type series struct {
	id     wire.Version
	newest []probe // the newest first
	seen   bool    // the holder has one of them
}

// witnesses collects the newest shards of the newest series on one holder.
type witnesses struct{ series []*series }

func (w *witnesses) offer(p probe) {
	id := seriesOf(p.shard.ID)
	at := slices.IndexFunc(w.series, func(s *series) bool { return !id.Less(s.id) })
	if at < 0 {
		at = len(w.series)
	}
	if at == len(w.series) || w.series[at].id != id {
		w.series = slices.Insert(w.series, at, &series{id: id})
	}
	s := w.series[at]
	w.series = w.series[:min(len(w.series), maxSeries)]

	p.series = s
	place := slices.IndexFunc(s.newest, func(other probe) bool { return other.shard.ID.Less(p.shard.ID) })
	if place < 0 {
		place = len(s.newest)
	}
	s.newest = slices.Insert(s.newest, place, p)
	s.newest = s.newest[:min(len(s.newest), witnessesPerSeries)]
}

func (w *witnesses) probes() (all []probe) {
	for _, s := range w.series {
		all = append(all, s.newest...)
	}
	return all
}

func (w *witnesses) allSeen() bool {
	return !slices.ContainsFunc(w.series, func(s *series) bool { return !s.seen })
}

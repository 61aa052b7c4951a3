package coder

import (
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

const (
	walkNames = 256
	// maxWalkPauseNs is the longest time between two walks that achieve nothing.
	maxWalkPauseNs = 600 * second
)

// walk passes over the PG's objects in batches, and queues those that need a task. It reads the
// next batch only when that queue is empty.
type walk struct {
	round    uint64 // tells the jobs of an abandoned walk
	listing  bool   // there are objects after cursor
	reading  bool
	cursor   string
	todo     []string
	progress bool
	pause    backoff
}

func (w *walk) restart() {
	*w = walk{round: w.round + 1, listing: true, pause: w.pause}
}

func (w *walk) running() bool { return w.listing || len(w.todo) > 0 }

// passed reports whether the walk has come past a name.
func (w *walk) passed(name string) bool { return !w.listing || name <= w.cursor }

// due reports whether another walk may begin. The pause grows while walks achieve nothing.
func (w *walk) due(now int64) bool {
	if w.running() || now < w.pause.until {
		return false
	}
	if w.progress {
		w.pause = backoff{}
	}
	w.pause.fail(now, maxWalkPauseNs)
	return true
}

func (w *walk) pop() string {
	name := w.todo[0]
	w.todo = w.todo[1:]
	return name
}

// advance reads the next batch. The job only brings the records into memory. The step lists them
// again, so that visit sees each object once and as it is then.
func (c *Coder) advance(w *walk, visit func(name string, s objectState) (queue bool)) {
	if !w.listing || w.reading || len(w.todo) > 0 {
		return
	}
	w.reading = true
	round, after := w.round, w.cursor
	c.Disk.Read(sched.Coding, func() {
		for _, o := range c.Objects.Scan(after, walkNames) {
			c.Objects.Prefetch(o.Name)
		}
	}, func() {
		c.refresh()
		if w.round != round {
			return
		}
		batch := c.Objects.List(after, walkNames)
		for _, o := range batch {
			w.cursor = o.Name
			if visit(o.Name, c.stateOf(o.Name)) {
				w.todo = append(w.todo, o.Name)
			}
		}
		w.reading, w.listing = false, len(batch) == walkNames
		c.seekTurn()
		c.Shared.Serve()
	})
}

// maxResting limits the names that a PG remembers. A walk finds the others.
const maxResting = 4096

// resting queues the objects that will be converted once they have rested.
type resting struct {
	queue     []restingObject
	writtenAt map[string]int64

	// missed says that the queue lacks some. The next walk finds those that were written up to
	// missedUpTo, and the current one those up to walkUpTo.
	missed               bool
	missedAt             int64
	missedUpTo, walkUpTo wire.Version
}

type restingObject struct {
	name string
	at   int64
}

func (r *resting) has(name string) bool {
	_, ok := r.writtenAt[name]
	return ok
}

func (r *resting) touch(name string, now int64, last wire.Version) {
	if !r.has(name) {
		if len(r.queue) >= maxResting {
			r.miss(now, last)
			return
		}
		r.queue = append(r.queue, restingObject{name, now})
	}
	if r.writtenAt == nil {
		r.writtenAt = map[string]int64{}
	}
	r.writtenAt[name] = now
}

func (r *resting) miss(now int64, last wire.Version) {
	if !r.missed {
		r.missed, r.missedAt, r.missedUpTo = true, now, last
	}
}

// ready reports whether the first object was last written by the given time. Those that were
// written since go to the back.
func (r *resting) ready(by int64) bool {
	for len(r.queue) > 0 && r.queue[0].at <= by {
		first := r.queue[0]
		if first.at = r.writtenAt[first.name]; first.at <= by {
			return true
		}
		r.queue = append(r.queue[1:], first)
	}
	return false
}

func (r *resting) pop() string {
	name := r.queue[0].name
	r.queue = r.queue[1:]
	delete(r.writtenAt, name)
	return name
}

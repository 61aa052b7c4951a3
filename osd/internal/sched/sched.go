// Package sched shares the disk of one OSD between clients and background work.
//
// Clients are never delayed here. The scheduler only measures their latency, and admits
// background jobs as far as that stays within twice what it is without them, or less for erasure
// coding (pace.go). The classes divide the admitted disk time by weight.
//
//	Lane.Read, Lane.Write ──▶ queue by class ──▶ Dispatch ──▶ outside the core ──▶ back in the core
package sched

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/env"
)

// Class is a kind of background work.
type Class uint8

// The classes.
const (
	CopyRead  Class = iota // recovery, on the sender
	CopyWrite              // recovery, on the learner
	Scrub
	Deletion
	Coding // erasure coding, on the primary
	// Compression needs a processor and no disk. One such job runs at a time.
	Compression
	// Urgent jobs start at once, because clients are waiting for them.
	Urgent
)

// weights are the classes' shares of disk time.
var weights = [Urgent]int64{CopyRead: 4, CopyWrite: 4, Scrub: 1, Deletion: 1, Coding: 2, Compression: 2}

// Outside runs work outside the core, and later calls then in a step.
type Outside func(work, then func())

// Scheduler admits the background jobs of one disk.
type Scheduler struct {
	env     *env.Env
	outside Outside
	pace    pace
	copies  byteLimit
	steps   steps

	queues [Urgent][]job // a PG has at most a chunk's repairs in each
	used   [Urgent]int64 // disk time divided by weight
	clock  int64         // used, of the class that was served last

	compressing bool
}

type job struct {
	lane       *Lane
	generation uint64
	writes     bool
	continues  bool // it goes ahead of the other jobs of its class
	work, then func()
}

// New returns a scheduler. CopyRate, if positive, limits the bytes per second of CopyRead while
// clients are active.
func New(e *env.Env, outside Outside, copyRate int64) *Scheduler {
	return &Scheduler{env: e, outside: outside, pace: newPace(e.Now), copies: newByteLimit(copyRate, e.Now)}
}

// SetCopyRate changes the rate that New was given.
func (s *Scheduler) SetCopyRate(rate int64) { s.copies.rate = rate }

// ClientOp records that a client has sent an operation, whether or not it needs the disk.
func (s *Scheduler) ClientOp() { s.copies.clientAt = s.env.Now }

// ClientIO records that a client's read or commit, begun at since, has finished.
func (s *Scheduler) ClientIO(kind IO, since int64) {
	s.ClientOp() // a member hears of clients only by their writes
	s.pace.sample(kind, since, s.env.Now)
}

// StepBytes is how many of these bytes one job should write. Stepped must follow.
func (s *Scheduler) StepBytes(all int) int {
	if s.pace.idle(s.env.Now) {
		return all
	}
	return s.steps.bytes(all)
}

// Stepped records that such a write, begun at since, is durable.
func (s *Scheduler) Stepped(bytes int, since int64) { s.steps.wrote(bytes, s.env.Now-since) }

// Dispatch starts the jobs that the disk has room for. It is called after each batch of events.
func (s *Scheduler) Dispatch() {
	for {
		class, ok := s.nextClass()
		if !ok || !s.pace.admits(s.env.Now) {
			return
		}
		j := s.queues[class][0]
		s.queues[class][0] = job{}
		s.queues[class] = s.queues[class][1:]
		if !j.cancelled() {
			s.clock = s.used[class]
			s.start(class, j)
		}
	}
}

// nextClass is the waiting class that has had the least of its share.
func (s *Scheduler) nextClass() (best Class, ok bool) {
	for c := range Urgent {
		if len(s.queues[c]) == 0 || c == CopyRead && !s.copies.allows(s.env.Now) || c == Compression && s.compressing {
			continue
		}
		if !ok || s.used[c] < s.used[best] {
			best, ok = c, true
		}
	}
	return best, ok
}

func (s *Scheduler) submit(class Class, j job) {
	if class == Urgent {
		s.start(class, j)
		return
	}
	if len(s.queues[class]) == 0 { // a class saves nothing up while it is idle
		s.used[class] = max(s.used[class], s.clock)
	}
	if j.continues {
		s.queues[class] = slices.Insert(s.queues[class], 0, j)
	} else {
		s.queues[class] = append(s.queues[class], j)
	}
}

func (s *Scheduler) start(class Class, j job) {
	began := s.env.Now
	finish := func() {}
	if class != Urgent {
		s.pace.begin(began, class == Coding || class == Compression || j.lane.shards)
		s.compressing = s.compressing || class == Compression
		finish = func() {
			if class == Compression {
				s.compressing = false
			} else {
				s.pace.adaptDepth(began, s.env.Now)
			}
			s.pace.end(s.env.Now)
			s.used[class] += (s.env.Now-began)/weights[class] + 1
		}
	}
	s.outside(j.work, func() {
		if j.cancelled() {
			finish()
			return
		}
		if !j.writes {
			finish()
		}
		j.then()
		if j.writes {
			j.lane.whenStored(finish)
		}
	})
}

func (j *job) cancelled() bool { return j.generation != j.lane.generation }

// Lane submits the jobs of one PG.
type Lane struct {
	s          *Scheduler
	whenStored func(func())
	generation uint64
	shards     bool
}

// NewLane returns the lane of a PG. WhenStored calls its argument once everything that the PG has
// submitted so far is durable.
func (s *Scheduler) NewLane(whenStored func(func())) *Lane {
	return &Lane{s: s, whenStored: whenStored}
}

// NewShardLane is NewLane for a holder of shards.
func (s *Scheduler) NewShardLane(whenStored func(func())) *Lane {
	return &Lane{s: s, whenStored: whenStored, shards: true}
}

// Cancel drops all jobs of the lane. Work that has begun finishes, but its result is ignored.
func (l *Lane) Cancel() { l.generation++ }

// Read calls work outside the core, and afterwards then in a step. Work runs concurrently with
// the core, so it may only read the store and set variables for then.
func (l *Lane) Read(class Class, work, then func()) {
	l.s.submit(class, job{lane: l, generation: l.generation, work: work, then: then})
}

// Write is Read for a job whose then submits transactions. It lasts until those are durable.
func (l *Lane) Write(class Class, work, then func()) {
	l.s.submit(class, job{lane: l, generation: l.generation, writes: true, work: work, then: then})
}

// WriteOn is Write for the next step of some work, which ends before other work of its class begins.
func (l *Lane) WriteOn(class Class, work, then func()) {
	l.s.submit(class, job{lane: l, generation: l.generation, writes: true, continues: true, work: work, then: then})
}

// Copied counts bytes that were sent to a learner against the copy rate.
func (l *Lane) Copied(bytes uint64) { l.s.copies.left -= int64(bytes) }

package sessions

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/env"
)

// A session may have a million caps, so whatever concerns all of them is a job. The jobs of one
// session run in order. Until a job reaches a cap, that cap still blocks other clients.
type jobs struct {
	queue   []env.Job
	running bool
	late    bool // they did not end at once
}

// Busy reports whether s has unfinished jobs.
func (s *Session) Busy() bool { return s.jobs.running }

// Queue runs a job after the earlier ones of s. Short ones usually end before it returns.
func (t *Table) Queue(s *Session, job env.Job) {
	s.jobs.queue = append(s.jobs.queue, job)
	if !s.jobs.running {
		s.jobs.running = true
		t.Env.Do(func(turn env.Turn) bool { return t.runJobs(s, turn) })
		s.jobs.late = s.jobs.running
	}
}

func (t *Table) runJobs(s *Session, turn env.Turn) (done bool) {
	for ; len(s.jobs.queue) > 0; s.jobs.queue = s.jobs.queue[1:] {
		if !s.jobs.queue[0](turn) {
			return false
		}
	}
	late := s.jobs.late
	s.jobs = (jobs{})
	if late && s.State() == Dead {
		t.retryOpens() // its client's next session waits for this
	}
	return true
}

// Then calls fn once the jobs that s has now are finished.
func (t *Table) Then(s *Session, fn func()) {
	if !s.Busy() {
		fn()
		return
	}
	t.Queue(s, func(env.Turn) bool {
		fn()
		return true
	})
}

// EachCap queues a job that visits the caps of s. visit may drop the cap. If caps are released
// between two turns, it may see others twice.
func (t *Table) EachCap(s *Session, visit func(*caps.Record)) {
	left := -1
	t.Queue(s, func(turn env.Turn) bool {
		if left < 0 {
			left = s.Caps.Len()
		}
		for left = min(left, s.Caps.Len()); left > 0 && s.Caps.Len() > 0; left-- {
			if !turn.Next() {
				return false
			}
			rec := s.Caps.First() // the list rotates, so the job needs no cursor
			s.Caps.Remove(rec)
			s.Caps.Add(rec)
			visit(rec)
		}
		return true
	})
}

package main

import (
	"slices"
)

// capacity says how many jobs run at once.
type capacity struct {
	usual int
	most  int // reached one job at a time, while the cores have time to spare
}

func newCapacity(jobs, cores int) capacity {
	if jobs > 0 {
		return capacity{usual: jobs, most: jobs}
	}
	usual := min(2*cores, 16)
	return capacity{usual: usual, most: 2 * usual}
}

// weight is the share of the capacity that a job takes.
func (c capacity) weight(j job) int {
	if j.wide() {
		return max(1, c.usual-1)
	}
	return 1
}

// queue decides when each job starts.
type queue struct {
	capacity capacity
	waiting  []job
	running  []job
}

// newQueue puts jobs that run alone first, when nothing has to end for them. The others keep their order.
func newQueue(jobs []job, c capacity) *queue {
	others := slices.DeleteFunc(slices.Clone(jobs), job.alone)
	return &queue{capacity: c, waiting: append(without(jobs, others), others...)}
}

// start returns the jobs to start now. With spareCPU, one of them may exceed the usual capacity.
func (q *queue) start(spareCPU bool) (started []job) {
	for {
		i := q.next(spareCPU && len(started) == 0)
		if i < 0 {
			return started
		}
		started = append(started, q.waiting[i])
		q.running = append(q.running, q.waiting[i])
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
}

// next returns the index of the job whose turn it is, or -1 if that job has to wait. Only a wide
// job lets others pass, and only while another wide job runs.
func (q *queue) next(spareCPU bool) int {
	load, wideRuns := 0, false
	for _, j := range q.running {
		if j.alone() {
			return -1
		}
		load += q.capacity.weight(j)
		wideRuns = wideRuns || j.wide()
	}
	i := slices.IndexFunc(q.waiting, func(w job) bool { return !w.wide() || !wideRuns })
	if i < 0 || load == 0 {
		return i
	}
	limit := q.capacity.usual
	if spareCPU {
		limit = q.capacity.most
	}
	if q.waiting[i].alone() || load+q.capacity.weight(q.waiting[i]) > limit {
		return -1
	}
	return i
}

// drop removes and returns the jobs that have not started.
func (q *queue) drop() []job {
	dropped := q.waiting
	q.waiting = nil
	return dropped
}

func (q *queue) finish(j job) {
	i := slices.Index(q.running, j)
	q.running = slices.Delete(q.running, i, i+1)
}

func (q *queue) done() bool { return len(q.waiting)+len(q.running) == 0 }

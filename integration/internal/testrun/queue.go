package main

import (
	"cmp"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/testplan"
)

// capacity says how many rows run at once.
type capacity struct {
	usual int
	most  int // reached one row at a time, while the cores have time to spare
}

func newCapacity(jobs, cores int) capacity {
	if jobs > 0 {
		return capacity{usual: jobs, most: jobs}
	}
	usual := min(2*cores, 16)
	return capacity{usual: usual, most: 2 * usual}
}

// weight is the share of the capacity that a row takes.
func (c capacity) weight(row testplan.Row) int {
	if row.Wide() {
		return max(1, c.usual-1)
	}
	return 1
}

type waitingRow struct {
	testplan.Row
	optional bool
}

// queue decides when each row of a plan starts.
type queue struct {
	capacity capacity
	waiting  []waitingRow
	running  testplan.Table
}

// newQueue puts rows that run alone first, when nothing has to end for them. Then come the required
// rows and the optional ones, each with the longest first, so that none is left to run by itself.
func newQueue(plan testplan.Plan, c capacity) *queue {
	q := &queue{capacity: c}
	for _, row := range plan.Required {
		q.waiting = append(q.waiting, waitingRow{Row: row})
	}
	for _, row := range plan.Optional {
		q.waiting = append(q.waiting, waitingRow{Row: row, optional: true})
	}
	slices.SortStableFunc(q.waiting, func(a, b waitingRow) int {
		return cmp.Or(a.stage()-b.stage(), cmp.Compare(b.Wall, a.Wall))
	})
	return q
}

func (w waitingRow) stage() int {
	switch {
	case w.Alone():
		return 0
	case w.optional:
		return 3
	case w.Wide():
		return 1
	default:
		return 2
	}
}

// start returns the rows to start now. With spareCPU, one of them may exceed the usual capacity.
func (q *queue) start(spareCPU bool) (started testplan.Table) {
	for {
		i := q.next(spareCPU && len(started) == 0)
		if i < 0 {
			return started
		}
		started = append(started, q.waiting[i].Row)
		q.running = append(q.running, q.waiting[i].Row)
		q.waiting = slices.Delete(q.waiting, i, i+1)
	}
}

// next returns the index of the row whose turn it is, or -1 if that row has to wait. Only a wide
// row lets others pass, and only while another wide row runs.
func (q *queue) next(spareCPU bool) int {
	load, wideRuns := 0, false
	for _, row := range q.running {
		if row.Alone() {
			return -1
		}
		load += q.capacity.weight(row)
		wideRuns = wideRuns || row.Wide()
	}
	i := slices.IndexFunc(q.waiting, func(w waitingRow) bool { return !w.Wide() || !wideRuns })
	if i < 0 || load == 0 {
		return i
	}
	limit := q.capacity.usual
	if spareCPU {
		limit = q.capacity.most
	}
	if q.waiting[i].Alone() || load+q.capacity.weight(q.waiting[i].Row) > limit {
		return -1
	}
	return i
}

// dropLate removes and returns the optional rows that may not end in the time that is left.
func (q *queue) dropLate(left time.Duration) (dropped testplan.Table) {
	q.waiting = slices.DeleteFunc(q.waiting, func(w waitingRow) bool {
		late := w.optional && w.Wall+w.Wall/2 > left
		if late {
			dropped = append(dropped, w.Row)
		}
		return late
	})
	return dropped
}

func (q *queue) finish(key testplan.Key) {
	q.running = q.running.Where(func(r testplan.Row) bool { return r.Key != key })
}

func (q *queue) done() bool { return len(q.waiting)+len(q.running) == 0 }

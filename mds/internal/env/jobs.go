package env

// Job is work that may be too long for one step. It works while its turn allows, keeps its place,
// and reports whether it has finished. Any event may be handled between two turns.
type Job func(Turn) (done bool)

// eagerWork is how long a step may have become for a new job to begin in it.
const eagerWork = 4 * TurnWork

// Do starts a job. A short one usually ends before Do returns.
func (e *Env) Do(job Job) {
	if e.work >= eagerWork || !job(e.Turn()) {
		e.Later(job)
	}
}

// Later queues a job for the following ticks.
func (e *Env) Later(job Job) {
	e.jobs = append(e.jobs, job)
	e.StepSoon()
}

// RunJobs gives the queued jobs one turn, in rotation. Only ticks call it, so that a long job does
// not add a turn to every request.
func (e *Env) RunJobs() {
	for turn := e.Turn(); len(e.jobs) > 0 && turn.Next(); {
		job := e.jobs[0]
		e.jobs[0], e.jobs = nil, e.jobs[1:]
		if !job(turn) {
			e.Later(job)
		}
	}
}

// Jobs counts the unfinished jobs.
func (e *Env) Jobs() int { return len(e.jobs) }

// Each is a job that calls visit for the items in order, and then done, which may be nil.
func Each[T any](items []T, visit func(T), done func()) Job {
	return func(turn Turn) bool {
		for ; len(items) > 0; items = items[1:] {
			if !turn.Next() {
				return false
			}
			visit(items[0])
		}
		if done != nil {
			done()
		}
		return true
	}
}

package env

// A rank counts the work of each step, so that tests can bound it without a clock. One unit is one
// element that a loop visits: an inode, dentry, cap, lock, session, request or ancestor.
const (
	// TurnWork is what a long job may do before it yields: a few milliseconds.
	TurnWork = 4096
	// MaxStepWork bounds a whole step, in which several jobs may take a turn. It is far below a lease.
	MaxStepWork = 64 * TurnWork
)

// Work counts n units for the current step.
func (e *Env) Work(n int) { e.work += n }

// NextScan returns when a periodic scan of n sessions may run again. Every tick and every deadline
// would otherwise visit all sessions of a large site. A small site has no pause.
func (e *Env) NextScan(n int) int64 {
	const group, pauseNs, longestNs = 64, 2e6, 500e6
	return e.Now + min(int64(n/group)*pauseNs, longestNs)
}

// StepWork returns the units counted since BeginStep.
func (e *Env) StepWork() int { return e.work }

// BeginStep resets the count.
func (e *Env) BeginStep() { e.work = 0 }

// Turn is one job's part of a step. Each job has its own, so none can starve another.
type Turn struct {
	env *Env
	end int
}

// Turn begins a turn of TurnWork units. It includes what the job's callees count.
func (e *Env) Turn() Turn { return Turn{e, e.work + TurnWork} }

// Next counts one unit and reports whether the job may do it. If not, it asks for another step, and
// the job must keep its place and return.
func (t Turn) Next() bool {
	if t.env.work >= t.end {
		t.env.StepSoon()
		return false
	}
	t.env.work++
	return true
}

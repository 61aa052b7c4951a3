package differ

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
)

// stepLimit is how long a step may take before the run ends with os.ErrDeadlineExceeded.
const stepLimit = 2 * time.Minute

// team has one process for each actor.
type team struct {
	processes []*Process
	servers   []int  // pids
	admin     string // see StartSquashed
	owner     int    // the user and group of a program's directory
}

func (t team) reset(dirs [2]string) error {
	for a, p := range t.processes {
		if err := p.steps.Encode(Step{Op: "reset", Path: dirs[actor(a).mount()]}); err != nil {
			return err
		}
		if r, err := p.receive(stepLimit); err != nil {
			return fmt.Errorf("%v closes its files: %w", actor(a), err)
		} else if r.Errno != 0 {
			return fmt.Errorf("%v closes its files: %w", actor(a), r.Errno)
		}
	}
	return nil
}

// trace is what one execution of a program returned.
type trace struct {
	began   int64
	results []Result
}

// order says how to execute racing steps.
type order int

const (
	together order = iota
	asWritten
	swapped
)

// execute runs a program in a new directory below roots. Equal roots are a local directory.
func (t team) execute(p program, roots [2]string, o order) (trace, error) {
	tr := trace{results: make([]Result, len(p.steps))}
	dir, err := os.MkdirTemp(roots[0], "program")
	if err != nil {
		return tr, err
	}
	dirs := [2]string{dir, filepath.Join(roots[1], filepath.Base(dir))}
	if t.admin != "" && roots[0] != roots[1] {
		dir = filepath.Join(t.admin, filepath.Base(dir))
	}
	if err := errors.Join(os.Chown(dir, t.owner, t.owner), os.Chmod(dir, 0o777), t.reset(dirs)); err != nil {
		return tr, err
	}
	var local *localTree
	if roots[0] == roots[1] {
		local = &localTree{dir: dir, fds: map[uint64]int{}}
	}
	tr.began = time.Now().UnixNano()
	if err := errors.Join(t.play(p, o, local, tr.results), local.close()); err != nil {
		return tr, err
	}
	return tr, errors.Join(t.reset(dirs), os.RemoveAll(dir))
}

func (t team) play(p program, o order, local *localTree, results []Result) error {
	pending := map[actor]int{}
	collect := func(a actor) (err error) {
		i, ok := pending[a]
		if !ok {
			return nil
		}
		delete(pending, a)
		if results[i], err = t.processes[a].receive(stepLimit); err != nil {
			return fmt.Errorf("step %d: %w", i, err)
		}
		if len(pending) > 0 {
			return nil
		}
		return local.observe(p.steps[i], &results[i])
	}
	start := func(group []int) error {
		for _, i := range group {
			s := p.steps[i]
			if p.timed && s.Op != "lstat" && s.Op != "fstat" {
				if err := awaitTick(); err != nil {
					return err
				}
			}
			if err := collect(s.Actor); err != nil {
				return err
			}
			if err := t.processes[s.Actor].steps.Encode(s); err != nil {
				return err
			}
			pending[s.Actor] = i
		}
		return nil
	}
	for _, group := range p.schedule(o) {
		if err := t.pausedIf(p.paused && len(group) > 1, func() error { return start(group) }); err != nil {
			return err
		}
		for _, i := range group {
			if p.steps[i].Timing == blocking {
				time.Sleep(20 * time.Millisecond) // no result depends on whether it is queued by then
			} else if err := collect(p.steps[i].Actor); err != nil {
				return err
			}
		}
	}
	return nil
}

// pausedIf stops the servers until the calls that start begins are under way. Without that, calls
// rarely overlap on a machine with few idle processors.
func (t team) pausedIf(pause bool, start func() error) error {
	if !pause || len(t.servers) == 0 {
		return start()
	}
	signal := func(sig unix.Signal) (err error) {
		for _, pid := range t.servers {
			err = errors.Join(err, unix.Kill(pid, sig))
		}
		return err
	}
	err := errors.Join(signal(unix.SIGSTOP), start())
	time.Sleep(15 * time.Millisecond)
	return errors.Join(err, signal(unix.SIGCONT))
}

// awaitTick returns when the coarse clock, from which Linux takes file times, has passed the
// present. Each file time then falls into exactly one step.
func awaitTick() error {
	for now := time.Now().UnixNano(); ; time.Sleep(time.Millisecond) {
		var coarse unix.Timespec
		if err := unix.ClockGettime(unix.CLOCK_REALTIME_COARSE, &coarse); err != nil || coarse.Nano() > now {
			return err
		}
	}
}

package differ

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/wire"
	"golang.org/x/sys/unix"
)

// ErrDiffers means that the mounts and the local file system gave different results.
var ErrDiffers = errors.New("results differ")

// Runner runs programs. It needs root, to act as several users.
type Runner struct {
	// Shrink is how long Run may spend on removing steps from a failing program.
	Shrink time.Duration
	// NoZeroRange leaves out the calls of fallocate that an old kernel passes to no FUSE mount.
	NoZeroRange bool

	mounts, local [2]string
	team          team
}

// Start starts the processes. a and b are one directory seen through two mounts. Every user must be
// able to reach them and the directory local. servers are the pids of the metadata daemons, which
// are paused for a moment to make calls race.
func Start(a, b, local string, servers []int) (*Runner, error) {
	return StartSquashed(a, b, "", local, servers)
}

// StartSquashed is Start for mounts that squash root, if admin is the same directory on one that does not.
// The steps of root are then made by the user that it would become, on both sides.
func StartSquashed(a, b, admin, local string, servers []int) (*Runner, error) {
	t := team{servers: servers, admin: admin}
	if admin != "" {
		t.owner = wire.Nobody
	}
	return start([2]string{a, b}, local, t, nil)
}

// StartRootless is StartSquashed for processes in user namespaces, as those of a rootless container are. The first
// range of ids has their root.
func StartRootless(a, b, admin, local string, servers []int, ids []syscall.SysProcIDMap) (*Runner, error) {
	return start([2]string{a, b}, local, team{servers: servers, admin: admin, owner: ids[0].HostID}, ids)
}

func start(mounts [2]string, local string, t team, ids []syscall.SysProcIDMap) (*Runner, error) {
	r := &Runner{mounts: mounts, local: [2]string{local, local}, team: t}
	for _, id := range identities {
		if id.UID == 0 && ids == nil {
			id.UID = t.owner
		}
		p, err := startProcess(id, ids)
		if err != nil {
			return nil, errors.Join(err, r.Close())
		}
		r.team.processes = append(r.team.processes, p)
	}
	return r, nil
}

// Close ends the processes.
func (r *Runner) Close() (err error) {
	for _, p := range r.team.processes {
		err = errors.Join(err, p.Stop())
	}
	return err
}

// Run runs the program of a seed. An error lists its steps. After any error but ErrDiffers the
// Runner must be closed.
func (r *Runner) Run(profile Profile, seed uint64) error {
	p := profile.generate(seed)
	if r.NoZeroRange {
		p.steps = slices.DeleteFunc(p.steps, func(s Step) bool {
			return s.Op == "fallocate" && s.Flags == unix.FALLOC_FL_ZERO_RANGE
		})
	}
	v, err := r.judge(p)
	if err != nil {
		return fmt.Errorf("%w\n%s", err, v.listing(len(p.steps)))
	}
	if v.difference == nil {
		return nil
	}
	if profile.shrinks {
		if v, err = r.shrink(v); err != nil {
			return fmt.Errorf("%v\nwhile shrinking: %w", v, err)
		}
	}
	return fmt.Errorf("%w: %v", ErrDiffers, v)
}

// verdict is a program, its results on the mounts, and the difference, if there is one.
type verdict struct {
	program    program
	trace      trace
	difference *difference
	swapped    *difference // from the other order of a race
}

func (r *Runner) judge(p program) (v verdict, err error) {
	v.program = p
	if v.trace, err = r.team.execute(p, r.mounts, together); err != nil {
		return v, fmt.Errorf("on the mounts: %w", err)
	}
	orders := []order{asWritten}
	if slices.ContainsFunc(p.steps, func(s Step) bool { return s.Timing == racing }) {
		orders = append(orders, swapped)
	}
	for _, o := range orders {
		want, err := r.team.execute(p, r.local, o)
		if err != nil {
			return v, fmt.Errorf("on the local file system: %w", err)
		}
		d := compare(p, v.trace, want)
		if d == nil {
			return verdict{}, nil
		}
		if o == swapped {
			v.swapped = d
		} else {
			v.difference = d
		}
	}
	return v, nil
}

// shrink removes ever shorter runs of steps as long as the same field differs.
func (r *Runner) shrink(v verdict) (verdict, error) {
	end := time.Now().Add(r.Shrink)
	for n := v.difference.step / 3; n > 0; n /= 2 {
		for i := v.difference.step - n; i >= 0 && time.Now().Before(end); i = min(i, v.difference.step) - n {
			p := v.program
			p.steps = slices.Concat(p.steps[:i], p.steps[i+n:v.difference.step+1])
			shorter, err := r.judge(p)
			if err != nil {
				return v, err
			}
			if shorter.difference != nil && shorter.difference.field == v.difference.field {
				v = shorter
			}
		}
	}
	return v, nil
}

func (v verdict) String() string {
	describe := func(d *difference) string {
		return fmt.Sprintf("step %d, %s: %s is %q, locally %q\n", d.step, v.program.steps[d.step].Op, d.field, d.got, d.want)
	}
	text, last := describe(v.difference), v.difference.step
	if v.swapped != nil && *v.swapped != *v.difference {
		text += "with the race in the other order: " + describe(v.swapped)
		last = max(last, v.swapped.step)
	}
	if v.program.steps[last].Timing == racing {
		last++
	}
	return text + v.listing(last+1)
}

// listing shows the first n steps with their results on the mounts.
func (v verdict) listing(n int) string {
	var lines []string
	for i, s := range v.program.steps[:n] {
		line := fmt.Sprintf("%3d %v", i, s)
		if r := v.trace.results[i]; r.ended != 0 {
			line += fmt.Sprintf(" = %.200s", r)
		}
		lines = append(lines, line)
	}
	return strings.Join(lines, "\n")
}

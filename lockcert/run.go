package lockcert

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	mrand "math/rand/v2"
	"os"
	"path"
	"slices"
	"strings"
	"time"
)

// Config says what to check.
type Config struct {
	Dirs []string // the mount points, or directories, each DIR or HOST:/DIR: one file system, seen under each
	Seed uint64   // 0: drawn
	// Slice is how long a race runs in each placement (default 700 ms). With Minutes all
	// races are made again, with new seeds, until so much time has passed.
	Slice    time.Duration
	Minutes  float64
	Patience time.Duration // a call that takes longer counts as lost (default 10 s, of which a quarter is left once three checks lost one)
	Grace    time.Duration // a lock call that takes longer counts as waiting (default 40 ms)
	// Only are patterns of check names, as in "posix/*" or "names/excl"; "!" before one leaves
	// those out. Empty: all.
	Only []string
	// Disturb is a shell command that restarts what serves the file system, or lets another
	// take over; it returns when that has begun. Without it the checks that need it are left out.
	Disturb string
	Worker  []string // the command that calls Worker with one more argument; default: this program with Verb
	// Cut and Heal are shell commands that cut the host of the second mount off from all servers, and
	// connect it again. Without them the outage checks are left out.
	Cut, Heal string
	// OutageLimit is how long the locks of that host are waited for (default DefaultOutageLimit).
	OutageLimit time.Duration
	// Launch is a shell command that runs its arguments on another host (default DefaultLaunch).
	// {host} stands for the host, which is appended otherwise.
	Launch string
	// RemoteBinary is the program on other hosts that calls Worker (default DefaultRemoteBinary).
	RemoteBinary string
	// HostTimeout is how long a host or worker may be silent before the run is given up (default 1 min).
	HostTimeout time.Duration
	// Enough, asked after every check made, ends the run when it says so; nil: never.
	Enough   func(*Report) bool
	Progress io.Writer // one line per check as it ends; may be nil
	wrong    string    // a Fault's name, for tests
}

// Placements of the workers.
const (
	Same   = "same"   // all on the first mount
	Across = "across" // spread over all mounts
)

// ErrSetup marks a run that could not be made: nothing is known about the file system.
var ErrSetup = errors.New("could not run")

// Select returns the checks that the patterns name.
func Select(only []string) ([]Check, error) {
	var out []Check
	used := make([]bool, len(only))
	positive := false
	for _, p := range only {
		positive = positive || !strings.HasPrefix(p, "!")
	}
	for _, c := range Checks {
		take := !positive
		for i, p := range only {
			bare, not := strings.CutPrefix(p, "!")
			m, err := path.Match(bare, c.Name)
			if err != nil {
				return nil, fmt.Errorf("%w: pattern %q: %v", ErrSetup, p, err)
			}
			if m || strings.HasPrefix(c.Name, bare+"/") {
				used[i], take = true, !not
			}
		}
		if take {
			out = append(out, c)
		}
	}
	for i, p := range only {
		if !used[i] {
			return nil, fmt.Errorf("%w: no check is called %q", ErrSetup, p)
		}
	}
	return out, nil
}

// Run makes the checks and reports. The error is for runs that could not be made; what the
// file system did wrong is in the report.
func Run(ctx context.Context, cfg Config) (*Report, error) {
	checks, err := Select(cfg.Only)
	if err != nil {
		return nil, err
	}
	checks, outages, err := splitOutages(&cfg, checks)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSetup, err)
	}
	if cfg.Disturb == "" && len(cfg.Only) == 0 {
		checks = slices.DeleteFunc(checks, func(c Check) bool { return c.disturb })
	}
	impatient := 0 // lost calls after which less patience is left; 0: never
	if cfg.Patience == 0 {
		impatient = 3
	}
	cfg.fill()
	var s site
	defer func() {
		if err := s.close(); err != nil && cfg.Progress != nil && ctx.Err() == nil {
			_, _ = fmt.Fprintln(cfg.Progress, err) // there is no other place for it
		}
	}()
	if err := s.open(ctx, &cfg); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSetup, cmp.Or(ctx.Err(), err))
	}
	state, err := os.MkdirTemp("", "lockcert-state")
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrSetup, err)
	}
	defer os.RemoveAll(state)
	p := &pool{hosts: s.hosts, su: setup{Wrong: cfg.wrong, State: state}, idle: map[int][]*worker{}}

	places := []string{Same}
	if len(cfg.Dirs) > 1 {
		places = append(places, Across)
	}
	rep := &Report{Dirs: cfg.Dirs, Seed: cfg.Seed, Began: time.Now(), Places: places}
	end := rep.Began.Add(time.Duration(cfg.Minutes * float64(time.Minute)))
	for lap := 0; ; lap++ {
		made := 0
		for i, c := range checks {
			if lap > 0 && !c.race {
				continue
			}
			for _, place := range places {
				if ctx.Err() != nil {
					return rep.abort(fmt.Errorf("%w: %w", ErrSetup, ctx.Err()))
				}
				if rep.failed(c.Name, place) {
					continue // its first counter-example is what counts
				}
				made++
				r, err := one(&cfg, p, c, place, s.bases, lap, i)
				if err != nil {
					return rep.abort(fmt.Errorf("%w: %s: %w", ErrSetup, c.Name, cmp.Or(ctx.Err(), err)))
				}
				rep.add(r)
				// A file system that loses calls would make the run last minutes longer, to say the same.
				if r.Status == Fail && r.Seconds >= cfg.Patience.Seconds() && impatient > 0 {
					if impatient--; impatient == 0 {
						cfg.Patience /= 4
					}
				}
				if cfg.Enough != nil && cfg.Enough(rep) {
					return rep.end(), nil
				}
				if cfg.Progress != nil {
					fmt.Fprintf(cfg.Progress, "%-24s %-7s %-9s %5.1f s\n", c.Name, place, r.Status, r.Seconds)
				}
			}
		}
		if cfg.Minutes == 0 || made == 0 || time.Now().After(end) {
			return runOutages(ctx, &cfg, p, s.bases, outages, rep)
		}
	}
}

func (cfg *Config) fill() {
	cfg.Dirs = slices.Clone(cfg.Dirs) // made absolute
	for cfg.Seed == 0 {
		var b [4]byte
		rand.Read(b[:])
		cfg.Seed = uint64(binary.LittleEndian.Uint32(b[:]))
	}
	if cfg.Slice == 0 {
		cfg.Slice = 700 * time.Millisecond
	}
	if cfg.Patience == 0 {
		cfg.Patience = 10 * time.Second
	}
	if cfg.Grace == 0 {
		cfg.Grace = 40 * time.Millisecond
	}
	if len(cfg.Worker) == 0 {
		cfg.Worker = selfAsWorker()
	}
	cfg.OutageLimit = cmp.Or(cfg.OutageLimit, DefaultOutageLimit)
	cfg.Launch = cmp.Or(strings.TrimSpace(cfg.Launch), DefaultLaunch)
	cfg.RemoteBinary = cmp.Or(cfg.RemoteBinary, DefaultRemoteBinary)
	if cfg.HostTimeout <= 0 {
		cfg.HostTimeout = defaultHostTimeout
	}
}

// one makes one check in one placement.
func one(cfg *Config, p *pool, c Check, place string, bases []string, lap, index int) (r Result, err error) {
	sub := fmt.Sprintf("%02d-%s-%s-%d", index, strings.ReplaceAll(c.Name, "/", "-"), place, lap)
	t := &T{pool: p, mounts: []int{0}, dirs: inDirs(bases, sub), workers: map[int]*W{},
		rng:   mrand.New(mrand.NewPCG(cfg.Seed+uint64(lap), uint64(index*2+len(place)))),
		slice: cfg.Slice, patience: cfg.Patience, grace: cfg.Grace, disturbBy: cfg.Disturb}
	if place == Across {
		t.mounts = t.mounts[:0]
		for i := range cfg.Dirs {
			t.mounts = append(t.mounts, i)
		}
	}
	if _, err := p.hosts[0].ask(order{Action: makeDir, Path: t.dirs[0]}); err != nil {
		return r, err
	}
	began := time.Now()
	r = Result{Check: c.Name, Promise: c.Promise, Place: place, Status: Pass, Apart: c.Apart == "always" || c.Apart == place}
	defer func() {
		switch v := recover().(type) {
		case nil:
		case verdict:
			r.Status, r.Detail, r.Trace = Fail, v.text, v.trace
			if v.skip {
				r.Status = Skip
			}
		case broken:
			err = v.err
		default:
			panic(v)
		}
		if err == nil {
			err = t.ping() // a lost worker has lost its locks, which would look like the file system's fault
		}
		t.done()
		r.Seconds = time.Since(began).Seconds()
		r.Rounds, r.Calls, r.Undecided = t.rounds, t.ops, t.unsure
		if err == nil {
			_, _ = p.hosts[0].try(order{Action: removeDir, Path: t.dirs[0]}) // what stays goes with the run's directory
		}
	}()
	c.run(t)
	return r, nil
}

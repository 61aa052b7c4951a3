package lockcert

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"
)

// An outage can take minutes, so all checks of a group share one. Each is a scene with its own files
// and workers. A further scene, direct, runs the commands:
//
//	check:   prepare ─ ready ┐        ┌─ take the lock ─ served ┐                          ┌─ judge
//	direct:                  └─ cut ──┴ begun                   └─ heal ─ await the mount ─┴ over

const (
	// DefaultOutageLimit outlasts the five minutes for which CephFS keeps a silent session.
	DefaultOutageLimit = 6 * time.Minute
	// returnLimit is how long a healed mount may take to work again. TCP's retries can be 2 min apart.
	returnLimit = 150 * time.Second
	// pace is the pause between the repeated calls of an outage's scenes.
	pace = 10 * time.Millisecond
)

// The workers of an outage's scene. Those with odd numbers are on the host that is cut off.
const (
	rivalWorker = iota
	awayWorker
	readerWorker
	bystanderWorker
)

var errNotCut = errors.New("a write and an fsync succeeded on the second mount after --cut, " +
	"which must cut that host off from all servers")

type outage struct {
	cfg      *Config
	failover bool

	ready, served sync.WaitGroup // of the checks
	begun, over   chan struct{}

	// The checks read these fields only after the channel that is named has been closed.
	opening  []Event // begun: the commands so far, the cut first
	healing  Event   // over
	returned bool    // over: the mount works again
	err      error   // over
}

// splitOutages takes the outage checks out of a selection. It returns those that cfg has the
// commands for, by group.
func splitOutages(cfg *Config, selected []Check) (others []Check, groups [][]Check, err error) {
	switch {
	case (cfg.Cut == "") != (cfg.Heal == ""):
		return nil, nil, errors.New("--cut and --heal need each other")
	case cfg.Cut != "" && len(cfg.Dirs) < 2:
		return nil, nil, errors.New("--cut needs two mounts: it cuts off the host of the second")
	case cfg.OutageLimit < 0:
		return nil, nil, errors.New("--outage-limit is negative")
	}
	var plain, withFailover []Check
	for _, c := range selected {
		group, _, _ := strings.Cut(c.Name, "/")
		named := slices.ContainsFunc(cfg.Only, func(p string) bool { return strings.HasPrefix(p+"/", group+"/") })
		switch {
		case c.away == nil:
			others = append(others, c)
		case cfg.Cut != "" && !c.disturb:
			plain = append(plain, c)
		case cfg.Cut != "" && cfg.Disturb != "":
			withFailover = append(withFailover, c)
		case named || len(others)+len(plain) == 0: // they are the last checks, so nothing would run
			return nil, nil, fmt.Errorf("%s needs %s", c.Name, c.outageFlags())
		}
	}
	return others, slices.DeleteFunc([][]Check{plain, withFailover}, func(g []Check) bool { return g == nil }), nil
}

func (c Check) outageFlags() string {
	if c.disturb {
		return "--cut, --heal and --disturb"
	}
	return "--cut and --heal"
}

// runOutages ends a run, because a mount may be of no use after an outage.
func runOutages(ctx context.Context, cfg *Config, p *pool, bases []string, groups [][]Check, rep *Report) (*Report, error) {
	usable := true
	for _, checks := range groups {
		results := skipAll(checks, "the second mount has not worked since the previous outage; mount it again")
		if usable {
			o := &outage{cfg: cfg, failover: checks[0].disturb, begun: make(chan struct{}), over: make(chan struct{})}
			var err error
			if results, err = o.run(p, bases, checks); err != nil {
				return rep.abort(fmt.Errorf("%w: outage: %w", ErrSetup, err))
			}
			usable = o.returned
		}
		for _, r := range results {
			rep.add(r)
			cfg.progress("%-34s %s", r.Check, r.word())
		}
		if ctx.Err() != nil {
			return rep.abort(fmt.Errorf("%w: %w", ErrSetup, ctx.Err()))
		}
		if cfg.Enough != nil && cfg.Enough(rep) {
			break
		}
	}
	return rep.end(), nil
}

func skipAll(checks []Check, why string) (results []Result) {
	for _, c := range checks {
		results = append(results, Result{Check: c.Name, Promise: c.Promise, Place: Across, Status: Skip, Detail: why})
	}
	return results
}

func (cfg *Config) progress(format string, args ...any) {
	if cfg.Progress != nil {
		_, _ = fmt.Fprintf(cfg.Progress, format+"\n", args...) // the report does not depend on it
	}
}

// run makes the checks side by side.
func (o *outage) run(p *pool, bases []string, checks []Check) ([]Result, error) {
	results, errs := make([]Result, len(checks)), make([]error, len(checks))
	o.ready.Add(len(checks))
	o.served.Add(len(checks))
	var scenes sync.WaitGroup
	for i, c := range checks {
		scenes.Go(func() {
			s := &awayScene{outage: o, ready: sync.OnceFunc(o.ready.Done), served: sync.OnceFunc(o.served.Done)}
			defer s.leave()
			c.run = func(t *T) { s.play(t, c.away) }
			results[i], errs[i] = one(o.cfg, p, c, Across, bases, 0, i)
			results[i].FreedAfter = s.freedAfter.Seconds()
		})
	}
	r, err := one(o.cfg, p, Check{Name: checks[0].Name + "-probe", run: o.direct}, Across, bases, 0, 0)
	if r.Status == Fail {
		err = errors.New(r.Detail)
	}
	o.err = errors.Join(err, o.err)
	close(o.over)
	scenes.Wait()
	return results, cmp.Or(o.err, cmp.Or(errs...))
}

// direct stages the outage, and watches it through a worker that holds no lock.
func (o *outage) direct(t *T) {
	t.mounts = t.mounts[:2]
	probe := t.file("probe", 2)[awayWorker]
	o.ready.Wait()
	o.keepCut(probe)
	if o.err == nil {
		o.cfg.progress("waiting for %s to work again", o.cfg.Dirs[1])
		o.returned = t.W(bystanderWorker).syncsWithin(min(o.cfg.OutageLimit, returnLimit))
	}
}

// keepCut lasts until all checks have been served. It heals the host however it ends.
func (o *outage) keepCut(probe *W) {
	defer func() { o.healing, o.err = runCommand("the host of mount 1 is healed", o.cfg.Heal) }()
	o.cfg.progress("cutting %s off until its locks are free, for at most %v", o.cfg.Dirs[1], o.cfg.OutageLimit)
	o.begin()
	served := make(chan struct{})
	go func() {
		o.served.Wait()
		close(served)
	}()
	write := probe.begin(pwrite(0, 0, "probe"), fsync(0))
	for !closed(served) {
		if waitFor(0, write) && write.succeeded() {
			orBroken(errNotCut)
		}
		time.Sleep(pace)
	}
}

// begin lets the checks go on before the restart. Its command may return long after the locks are free.
func (o *outage) begin() {
	cut, err := runCommand("the host of mount 1 is cut off", o.cfg.Cut)
	orBroken(err)
	o.opening = []Event{cut}
	if !o.failover {
		close(o.begun)
		return
	}
	restart := Event{Step: Step{Op: "the server's restart begins"}, Worker: disturber, Call: cut.Ret, Ret: cut.Ret}
	o.opening = append(o.opening, restart)
	close(o.begun)
	_, err = runCommand(restart.Op, o.cfg.Disturb)
	orBroken(err)
}

func runCommand(what, command string) (Event, error) {
	e := Event{Step: Step{Op: what}, Worker: disturber, Call: now()}
	out, err := exec.Command("sh", "-c", command).CombinedOutput()
	if err != nil {
		return e, fmt.Errorf("%s: %w: %s", command, err, strings.TrimSpace(string(out)))
	}
	e.Ret = now()
	return e, nil
}

// syncsWithin reports whether the worker can write and sync a new file before the limit.
func (w *W) syncsWithin(limit time.Duration) bool {
	for end := time.Now().Add(limit); time.Now().Before(end); time.Sleep(10 * pace) {
		c := w.begin(openAs(0, "back", syscall.O_RDWR|syscall.O_CREAT), pwrite(0, 0, "back"), fsync(0), closes(0))
		if w.t.await(time.Until(end), c) && c.succeeded() {
			return true
		}
	}
	return false
}

// begin starts a program that may wait or fail.
func (w *W) begin(steps ...Step) *call {
	return w.w.send(request{Dir: w.t.dirs[w.w.mount], Steps: steps}, w.id)
}

func (c *call) succeeded() bool {
	return c.ended() && !slices.ContainsFunc(c.snapshot(), func(e Event) bool { return !e.ok() })
}

func fsync(h int) Step { return Step{Op: "fsync", H: h} }

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

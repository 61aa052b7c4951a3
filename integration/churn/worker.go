package churn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/differ"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// worker runs operations in one home.
type worker struct {
	*world
	home      *home
	rng       *rand.Rand
	processes processes
	history   history
	serial    int // of the last new name
}

// errSkipped means that an operation found nothing to work on.
var errSkipped = errors.New("nothing to do")

func (wk *worker) choose() operation {
	total := 0
	for _, op := range operations {
		total += op.weight
	}
	n := wk.rng.IntN(total)
	i := slices.IndexFunc(operations, func(op operation) bool {
		n -= op.weight
		return n < 0
	})
	return operations[i]
}

// operate runs an operation, and explains its failure.
func (wk *worker) operate(op operation) (ran bool, err error) {
	err = wk.performUnderGate(op)
	if err == nil || errors.Is(err, errSkipped) {
		return err == nil, nil
	}
	return false, fmt.Errorf("%w\nthe last calls in %s:\n%s", err, wk.home.dir(), wk.history.last(25))
}

func (wk *worker) performUnderGate(op operation) error {
	lock := wk.gate.RLocker()
	if op.scope == allHomes {
		lock = &wk.gate
	}
	lock.Lock()
	defer lock.Unlock()
	return wk.perform(op)
}

// perform chooses the mount and the caller. The gate must be held.
func (wk *worker) perform(op operation) error {
	t := wk.newTurn(op.name, wk.soundMount())
	if op.scope == plainCalls {
		t.mount = pick(wk.rng, wk.cluster.Clients...)
	}
	switch n := wk.rng.IntN(10); {
	case op.callers == rootOnly, op.callers == anybody && n == 0:
		t.uid = 0
	case op.callers == anybody && n == 1:
		t.uid = wk.neighbour().uid
	}
	if op.scope == plainCalls && t.uid != 0 && wk.squashed != nil && t.oneIn(4) {
		t.mount = wk.squashed
	}
	err := op.run(t)
	if err == nil {
		wk.operations.add(op.name)
	}
	return err
}

// soundMount returns a mount that is not the victim of a fault, and none of those given.
func (wk *worker) soundMount(except ...*site.Client) *site.Client {
	unfit := func(c *site.Client) bool {
		return c == wk.harm.Victim || slices.Contains(except, c)
	}
	return pick(wk.rng, slices.DeleteFunc(slices.Clone(wk.cluster.Clients), unfit)...)
}

func (wk *worker) neighbour() *home {
	return pick(wk.rng, slices.DeleteFunc(slices.Clone(wk.homes), func(h *home) bool { return h == wk.home })...)
}

// processes has a process for each user that a worker acts as.
type processes struct {
	mu      sync.Mutex
	byUID   map[int]*differ.Process
	stopped bool
}

func (p *processes) of(uid int) (*differ.Process, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return nil, errors.New("the run has ended")
	}
	if process := p.byUID[uid]; process != nil {
		return process, nil
	}
	process, err := differ.StartProcess(differ.Identity{UID: uid})
	if err != nil {
		return nil, err
	}
	if p.byUID == nil {
		p.byUID = map[int]*differ.Process{}
	}
	p.byUID[uid] = process
	return process, nil
}

// stop ends the processes. With forGood, no others start.
func (p *processes) stop(forGood bool) (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped = p.stopped || forGood
	for _, process := range p.byUID {
		err = errors.Join(err, process.Stop())
	}
	clear(p.byUID)
	return err
}

// history lists a worker's calls and commands, for the report of a failure.
type history struct {
	mu    sync.Mutex
	lines []string
}

// begin records a call before it is made, since it may hang. end adds its result.
func (h *history) begin(call string) (end func(result string)) {
	h.mu.Lock()
	defer h.mu.Unlock()
	i := len(h.lines)
	h.lines = append(h.lines, time.Now().Format("15:04:05.000 ")+call)
	return func(result string) {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.lines[i] += fmt.Sprintf(" = %.300s", strings.TrimSpace(result))
	}
}

func (h *history) last(n int) string {
	h.mu.Lock()
	defer h.mu.Unlock()
	return strings.Join(h.lines[max(0, len(h.lines)-n):], "\n")
}

package churn

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// pace is the mean rest between two operations of a worker.
const pace = 100 * time.Millisecond

// crew runs the workers, each on a goroutine of its own.
type crew struct {
	world   *world
	workers []*worker
	done    []atomic.Int64 // operations, by worker
	halted  atomic.Bool
	running atomic.Int64

	mu      sync.Mutex
	failure error
}

func startCrew(w *world, seed uint64) *crew {
	c := &crew{world: w, done: make([]atomic.Int64, len(w.homes))}
	w.t.Cleanup(c.end)
	for i, h := range w.homes {
		wk := &worker{world: w, home: h, rng: rand.New(rand.NewPCG(seed, uint64(1+i)))}
		c.workers = append(c.workers, wk)
		c.running.Add(1)
		go c.work(wk, &c.done[i], rand.New(rand.NewPCG(^seed, uint64(i))))
	}
	return c
}

func (c *crew) work(wk *worker, done *atomic.Int64, rests *rand.Rand) {
	defer c.running.Add(-1)
	for !c.halted.Load() {
		ran, err := wk.operate(wk.choose())
		if err != nil {
			c.fail(err)
		}
		if ran {
			done.Add(1)
			time.Sleep(pace/2 + time.Duration(rests.Int64N(int64(pace))))
		}
	}
}

// fail keeps the first error only, since the others may follow from it.
func (c *crew) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failure == nil {
		c.failure = fmt.Errorf("%s %w", time.Now().Format("15:04:05.000"), err)
	}
	c.halted.Store(true)
}

func (c *crew) failed() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failure
}

// awaitOperations waits until every worker has completed n more operations. Counting them, and not
// seconds, makes a busy machine test as much as an idle one.
func (c *crew) awaitOperations(n int64) {
	c.world.t.Helper()
	goals := make([]int64, len(c.done))
	for i := range goals {
		goals[i] = c.done[i].Load() + n
	}
	for i, goal := range goals {
		for c.done[i].Load() < goal {
			from := c.done[i].Load()
			c.await(func() bool { return c.done[i].Load() > from })
		}
	}
}

func (c *crew) await(progress func() bool) {
	c.world.t.Helper()
	testkit.Await(c.world.t, "the workers", func() error {
		made := progress()
		c.world.must(c.failed())
		if made {
			return nil
		}
		var diaries []string
		for _, wk := range c.workers {
			diaries = append(diaries, wk.history.last(3))
		}
		return errors.New("the workers make no progress:\n" + strings.Join(diaries, "\n"))
	})
}

// stop waits for the operations in progress. The director may then use the workers itself.
func (c *crew) stop() {
	c.halted.Store(true)
	c.await(func() bool { return c.running.Load() == 0 })
}

// end does not wait for the workers, which may hang on a mount.
func (c *crew) end() {
	c.halted.Store(true)
	for _, wk := range c.workers {
		if err := wk.processes.stop(true); err != nil {
			c.world.t.Error(err)
		}
	}
}

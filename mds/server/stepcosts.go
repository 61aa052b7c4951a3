package server

import (
	"time"

	"github.com/capstan-fs/capstan/internal/base/watch"
)

// StepCosts describes the steps of a rank since its start. Nothing else is served during a step.
type StepCosts struct {
	Durations watch.Hist
	Longest   time.Duration
	Work      uint64 // the sum of mds.Effects.Work
	MostWork  int    // of one step
}

func (c *StepCosts) add(took time.Duration, work int) {
	c.Durations.Add(int64(took))
	c.Longest = max(c.Longest, took)
	c.Work += uint64(work)
	c.MostWork = max(c.MostWork, work)
}

package faults

import (
	"math/rand/v2"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// sickRows has a row for each sickness, whose id is 9 and its name.
func sickRows() (all []row) {
	for _, k := range site.Sicknesses {
		round := func(b *bench) time.Duration { return b.sicken(k) }
		all = append(all, row{id: "9" + k.Name, fault: "a sick server: " + k.Name, target: "15 s", round: round, osdDisks: 2})
	}
	return all
}

// sicken takes turns between the servers of the leading monitor, of rank 0 and of neither. It also logs
// how soon health names the server, the rate of the applications beside it, and how soon it returns.
func (b *bench) sicken(k site.Sickness) time.Duration {
	in := site.Injector{Cluster: b.Cluster, Rand: rand.New(rand.NewPCG(seeds.First(b.t), uint64(b.n)))}
	leader, holder := b.Roles()
	victim := []*site.Server{leader, holder, in.Other(leader)}[b.n%3]
	w := b.probe(b.clients[0])
	usual := w.rate()

	patient := k.Begin(in, victim)
	began := time.Now()
	verdict := patient.AwaitVerdict()
	named := time.Since(began)
	w.settle()
	beside := w.rate()

	began = time.Now()
	patient.Repair()
	b.AwaitHealthy()
	b.t.Logf("%s of %s (leads: %v, has rank 0: %v): named after %.0f s, %.0f %% of the rate, back after %.0f s; %s", k.Name,
		victim.Name, victim == leader, victim == holder, named.Seconds(), 100*beside/usual, time.Since(began).Seconds(), verdict)
	w.settle()
	w.stop()
	return w.longestStep()
}

// rate measures how many times a second all workers complete a step.
func (w *workload) rate() float64 {
	began, rounds := time.Now(), 0.0
	for ; time.Since(began) < 3*time.Second; rounds++ {
		w.awaitProgress()
	}
	return rounds / time.Since(began).Seconds()
}

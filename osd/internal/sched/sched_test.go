package sched

import (
	"testing"

	"github.com/capstan-fs/capstan/osd/internal/env"
)

// testDisk runs each job for 100 ms, which is slow enough for a depth of one.
type testDisk struct {
	env     env.Env
	s       *Scheduler
	running []func()
}

func newTestDisk() *testDisk {
	d := &testDisk{}
	d.s = New(&d.env, func(work, then func()) {
		work()
		d.running = append(d.running, then)
	}, 0)
	return d
}

func (d *testDisk) run(steps int) {
	for range steps {
		d.s.Dispatch()
		d.finishAfter(100e6)
	}
}

func (d *testDisk) finishAfter(ns int64) {
	d.env.Now += ns
	done := d.running
	d.running = nil
	for _, then := range done {
		then()
	}
}

func TestClassesShareByWeight(t *testing.T) {
	d := newTestDisk()
	lane := d.s.NewLane(func(f func()) { f() })
	var jobs [Urgent]int
	var loop func(c Class)
	loop = func(c Class) { lane.Read(c, func() { jobs[c]++ }, func() { loop(c) }) }
	loop(CopyRead)
	d.run(1000) // the others save nothing up meanwhile
	jobs[CopyRead] = 0
	loop(Scrub)
	loop(Deletion)
	d.run(600)
	for c, want := range [Urgent]int{CopyRead: 400, Scrub: 100, Deletion: 100} {
		if jobs[c] < want-2 || jobs[c] > want+2 {
			t.Errorf("class %d ran %d jobs, want %d", c, jobs[c], want)
		}
	}
}

func TestCancelledJobsFreeTheDisk(t *testing.T) {
	d := newTestDisk()
	lane, ran := d.s.NewLane(func(func()) { t.Error("a cancelled job has written") }), false
	lane.Write(Deletion, func() {}, func() { t.Error("a cancelled job has finished") })
	lane.Read(Deletion, func() { t.Error("a cancelled job has begun") }, func() {})
	d.s.Dispatch()
	lane.Cancel()
	lane.Read(Deletion, func() {}, func() { ran = true })
	d.run(2)
	if !ran {
		t.Error("the next job has not run")
	}
}

// shareBeside keeps a job waiting for each of submits, and returns their share of the time. A
// client's read takes 1 ms, or delayedNs beside a job.
func (d *testDisk) shareBeside(delayedNs int64, submits ...func(work, then func())) float64 {
	const steps = 8000
	jobs := 0
	for _, submit := range submits {
		var loop func()
		loop = func() { submit(func() { jobs++ }, loop) }
		loop()
	}
	for range steps {
		d.s.Dispatch()
		latency := int64(1e6)
		if len(d.running) > 0 {
			latency = delayedNs
		}
		d.env.Now += latency
		d.s.ClientIO(Read, d.env.Now-latency)
		d.finishAfter(100e6 - latency)
	}
	return float64(jobs) / steps
}

func reads(l *Lane, class Class) func(work, then func()) {
	return func(work, then func()) { l.Read(class, work, then) }
}

func TestCodingYieldsSoonerThanRecovery(t *testing.T) {
	const delayedNs = 1.8e6
	d := newTestDisk()
	if share := d.shareBeside(delayedNs, reads(d.s.NewLane(nil), Coding), reads(d.s.NewShardLane(nil), CopyRead)); share < 0.1 || share > 0.15 {
		t.Errorf("coding got %.2f of the time, want an eighth", share)
	}
	d = newTestDisk()
	if share := d.shareBeside(delayedNs, reads(d.s.NewLane(nil), Coding), reads(d.s.NewLane(nil), CopyRead)); share < 0.8 {
		t.Errorf("coding and recovery got only %.2f of the time", share)
	}
}

// Clients that always suffer still leave background work an eighth of the time.
func TestBackgroundWorkIsNotStarved(t *testing.T) {
	d := newTestDisk()
	if share := d.shareBeside(50e6, reads(d.s.NewLane(nil), Scrub)); share < 0.1 || share > 0.15 {
		t.Errorf("background work got %.2f of the time", share)
	}
}

func TestStepsShrinkWhileTheTransferTakesMostOfTheirTime(t *testing.T) {
	for name, disk := range map[string]struct {
		fixedNs, byteNs int64
		want            int
	}{
		"a hard disk":   {8e6, 5, 1 << 20},
		"a slow volume": {1e6, 40, 64 << 10},
		"an SSD":        {200e3, 2, 128 << 10},
	} {
		var s steps
		for range 100 {
			n := s.bytes(4 << 20)
			s.wrote(n, disk.fixedNs+int64(n)*disk.byteNs)
		}
		if got := s.bytes(4 << 20); got != disk.want {
			t.Errorf("%s: steps of %d bytes", name, got)
		}
	}
}

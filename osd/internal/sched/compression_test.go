package sched

import "testing"

func TestCompressionRunsOneJobAndLeavesTheDepthAlone(t *testing.T) {
	d := newTestDisk()
	d.s.pace.depth = 4
	lane := d.s.NewLane(nil)
	for range 3 {
		lane.Read(Compression, func() {}, func() {})
	}
	lane.Read(Scrub, func() {}, func() {})
	d.s.Dispatch()
	if len(d.running) != 2 {
		t.Errorf("%d jobs run, want one of each class", len(d.running))
	}
	d.finishAfter(1e6)
	d.run(2)
	if d.s.pace.depth != 4 || len(d.s.queues[Compression]) > 0 {
		t.Errorf("the depth is %d, and %d jobs wait", d.s.pace.depth, len(d.s.queues[Compression]))
	}
}

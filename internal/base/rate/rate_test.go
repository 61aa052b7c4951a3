package rate

import (
	"math"
	"testing"
)

func TestTwoThousandMountsHoldOneLimit(t *testing.T) {
	const mounts, steps = 2000, 10 // steps in a second
	var (
		pool    Pool[int]
		buckets [mounts]Bucket
		now     int64
		limit   = 20_000.0
	)
	for i := range buckets {
		buckets[i].SetShare(0, FirstShare(limit))
	}
	// Mounts below busy work as fast as they may. The last 100 do two operations a second.
	run := func(seconds, busy int, complete bool) (perSecond float64) {
		for step := range seconds * steps {
			now += ReportEvery / steps
			for i := range buckets {
				b := &buckets[i]
				if step%steps == i%steps {
					b.SetShare(now, pool.Grant(now, limit, i, b.Report(now), complete))
				}
				for light := i >= mounts-100 && step%(steps/2) == 0; (light || i < busy) && b.Delay(now, b.Mark()) == 0; light = false {
					b.Charge(now, 1)
					perSecond += 1 / float64(seconds)
				}
			}
		}
		return perSecond
	}
	check := func(what string, got float64) {
		t.Logf("%s: %.1f %% of the limit", what, 100*got/limit)
		if math.Abs(got/limit-1) > 0.1 {
			t.Errorf("%s: %.0f a second under a limit of %.0f", what, got, limit)
		}
	}
	for _, phase := range []struct {
		what  string
		busy  int
		limit float64
	}{{"all busy", mounts, 20_000}, {"one busy", 1, 20_000}, {"raised", 500, 50_000}, {"lowered", 500, 10_000}} {
		limit = phase.limit
		run(7, phase.busy, true)
		check(phase.what, run(10, phase.busy, true))
	}
	pool = Pool[int]{}
	check("new leader", run(3, 500, false))
	check("after that", run(3, 500, true))
}

func TestShareOfASilentMountReturns(t *testing.T) {
	var p Pool[string]
	busy := Demand{Used: 100, Limited: true}
	p.Grant(0, 100, "gone", busy, true)
	if share := p.Grant(ReportEvery, 100, "new", busy, true); share > 2 {
		t.Errorf("granted %v while another mount holds everything", share)
	}
	if share := p.Grant(forgetAfter+1, 100, "new", busy, true); share < 99 {
		t.Errorf("granted only %v to the last mount", share)
	}
}

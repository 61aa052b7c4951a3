package server

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLagOfAStep(t *testing.T) {
	const ms = int64(time.Millisecond)
	for _, c := range []struct {
		name                     string
		tick, now, waited, lagMs int64 // the previous step was at 1000
	}{
		{"an idle rank", 0, 9000, 0, 0},
		{"a message before the tick", 5000, 4000, 0, 0},
		{"a tick that is a little late", 5000, 5010, 20, 0},
		{"a queue at the gate", 5000, 5000, 700, 700},
		{"a stall", 5000, 6000, 0, 2000},
		{"a tick that was overdue when it was asked for", 1, 1001, 0, 0},
		{"a stall beyond the lease", 5000, 600_000, 0, 10_000},
	} {
		var m lagMeter
		m.expect(c.tick*ms, 1000*ms)
		if lag := m.at(c.now*ms, c.waited*ms); lag != c.lagMs*ms {
			t.Errorf("%s: a lag of %d ms, want %d", c.name, lag/ms, c.lagMs)
		}
	}
}

func TestGateKnowsItsLongestWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := newGate()
		g.enter(1)
		go func() {
			g.enter(2)
			g.leave()
		}()
		time.Sleep(time.Second)
		if waited := g.longestWaitNs(); waited != int64(time.Second) {
			t.Errorf("the second client has waited for %d ns", waited)
		}
		g.leave()
		synctest.Wait()
		if waited := g.longestWaitNs(); waited != 0 {
			t.Errorf("an empty gate reports a wait of %d ns", waited)
		}
	})
}

package server

import (
	"testing"
	"time"
)

func TestBusyTimeIsThatOfTheStepsOrOfTheProcess(t *testing.T) {
	const ms = time.Millisecond
	cpu, now := time.Hour, sampleEvery
	m := busyMeter{cpu: func() time.Duration { return cpu }}
	if _, busy := m.take(now); busy != 0 {
		t.Errorf("the time as a standby counts: %d", busy)
	}
	for _, c := range []struct{ step, cpu, want time.Duration }{{10 * ms, 40 * ms, 40 * ms}, {30 * ms, 5 * ms, 30 * ms}} {
		m.stepped(c.step, 1)
		cpu += c.cpu
		now += sampleEvery
		if step, busy := m.take(now); busy != int64(c.want) || step > int64(ms) {
			t.Errorf("%+v: busy for %d ns, of which its directory gets %d", c, busy, step)
		}
	}
}

package boottime

import (
	"testing"
	"time"
)

func TestClockCountsSuspensionButNotClockSteps(t *testing.T) {
	var monotonic, wall, boot, reads int64 = 5, 1e18, 1e12, 0
	c := offsetClock{
		boot:  func() int64 { reads++; return boot },
		local: func() (int64, int64) { return monotonic, wall },
	}
	for _, step := range []struct {
		name                    string
		ran, suspended, stepped time.Duration
		reads                   int64
	}{
		{"start", 0, 0, 0, 1},
		{"running", time.Millisecond, 0, 0, 0},
		{"suspended", 0, time.Hour, 0, 1},
		{"set forward", 0, 0, time.Hour, 1},
		{"suspended and set back", 0, time.Minute, -time.Hour, 1},
		{"set back by all that passed", time.Second, time.Second, -2 * time.Second, 1},
	} {
		reads = 0
		monotonic += int64(step.ran)
		boot += int64(step.ran + step.suspended)
		wall += int64(step.ran + step.suspended + step.stepped)
		if got := c.now(); got != boot || reads != step.reads {
			t.Errorf("%s: %d after %d system calls, want %d after %d", step.name, got, reads, boot, step.reads)
		}
	}
}

func TestNowFollowsTheKernel(t *testing.T) {
	var last int64
	for range 100_000 {
		before, now, after := read(), Now(), read()
		if now < last || now < before-recheck || now > after {
			t.Fatalf("%d after %d, while the kernel went from %d to %d", now, last, before, after)
		}
		last = now
	}
}

package connect

import (
	"slices"
	"syscall"
	"testing"
	"time"
)

func TestOneMonitorsClockIsNotEnough(t *testing.T) {
	right, fast, down := reading{now: time.Unix(100, 0)}, reading{now: time.Unix(9000, 0)}, reading{err: syscall.ECONNREFUSED}
	ask := func(answers ...reading) ([]time.Time, error) {
		readings := make(chan reading, len(answers))
		for _, r := range answers {
			readings <- r
		}
		return clocksOfMajority(readings, 3)
	}
	if clocks, err := ask(fast, down, right); err != nil || !slices.Contains(clocks, right.now) {
		t.Errorf("the clocks are %v: %v", clocks, err)
	}
	if clocks, err := ask(fast, down, down); err == nil {
		t.Errorf("one of three monitors decides: %v", clocks)
	}
	if clocks, err := ask(reading{}, right); err != nil || len(clocks) != 1 {
		t.Errorf("beside an older follower the clocks are %v: %v", clocks, err)
	}
}

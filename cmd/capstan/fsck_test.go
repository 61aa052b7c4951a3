package main

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The time that is left follows from the speed so far; nobody guesses within the first second.
func TestProgressOfFsck(t *testing.T) {
	for want, x := range map[string]struct {
		done int
		took time.Duration
	}{
		"reading directories: 0 of 400":              {0, 9 * time.Second},
		"reading directories: 1 of 400":              {1, 100 * time.Millisecond},
		"reading directories: 100 of 400, 30s left":  {100, 10 * time.Second},
		"reading directories: 300 of 400, 1m0s left": {300, 3 * time.Minute},
		"reading directories: 400 of 400":            {400, 4 * time.Minute},
	} {
		if got := meterLine("reading directories", x.done, 400, x.took); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

func TestProgressGoesToALogNowAndThen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		m := newMeter(&log)
		for done := range 70 {
			m.show("listing data", done, 90)
			time.Sleep(time.Second)
		}
		if m.end(); log.String() != "listing data: 30 of 90, 1m0s left\nlisting data: 60 of 90, 30s left\n" {
			t.Errorf("the log has %q", log.String())
		}
	})
}

func TestFsckMemoryFlag(t *testing.T) {
	for flag, want := range map[string]int64{"1GiB": 1 << 30, "1MiB": 0, "much": 0} {
		if got, err := fsckMemory(flag); got != want || (err != nil) != (want == 0) {
			t.Errorf("%s: %d, %v", flag, got, err)
		}
	}
}

package waits

import "testing"

func TestCallbackThatWaitsAgainRunsAtTheNextWake(t *testing.T) {
	var l List
	ran := false
	l.Wait(func() { l.Wait(func() { ran = true }) })
	l.Wake()
	if ran {
		t.Fatal("it ran in the same Wake")
	}
	l.Wake()
	if !ran || len(l) != 0 {
		t.Errorf("ran: %v, %d left", ran, len(l))
	}
}

func TestCountdownEndsWithTheLastCall(t *testing.T) {
	for n := range 3 {
		calls, endedAt := 0, -1
		step := Countdown(n, func() { endedAt = calls })
		for calls < n {
			calls++
			step()
		}
		if endedAt != n {
			t.Errorf("a countdown of %d ended at %d", n, endedAt)
		}
	}
}

package client

import (
	"slices"
	"testing"
	"time"
)

func TestRegainBacksOffWhileFsDoesNotLast(t *testing.T) {
	const ms = int64(time.Millisecond)
	var d dirState
	attempts := func(from, to int64) (at []int64) {
		for d.regain.lost(from * ms); from < to; from++ {
			if d.regainDue(from * ms) {
				at = append(at, from)
				d.regain.lost(from * ms)
			}
		}
		return at
	}
	if got, want := attempts(1000, 1400), []int64{1020, 1060, 1140, 1300}; !slices.Equal(got, want) {
		t.Errorf("in a busy directory: attempts at %v ms, want %v", got, want)
	}
	if got, want := attempts(20000, 20030), []int64{20020}; !slices.Equal(got, want) {
		t.Errorf("after Fs has lasted: attempts at %v ms, want %v", got, want)
	}
	if d.told.own = 30000 * ms; len(attempts(30000, 30090)) != 0 {
		t.Error("an attempt beside the host's own changes")
	}
}

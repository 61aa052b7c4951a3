package agreedtime

import (
	"testing"
	"time"
)

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

func TestOnlyAMajorityAgrees(t *testing.T) {
	const day = 24 * time.Hour
	for _, c := range []struct {
		offsets  []time.Duration
		monitors int
		agreed   bool
	}{
		{[]time.Duration{0, 20 * day, 0}, 3, true},
		{[]time.Duration{-day, 0, 0}, 3, true},
		{[]time.Duration{0, 0}, 3, true},
		{[]time.Duration{0, day}, 3, false},
		{[]time.Duration{day}, 1, false},
		{[]time.Duration{day, day, 0, 0}, 5, false},
		{[]time.Duration{day, day, 0, 0, 0}, 5, true},
	} {
		var clocks []time.Time
		for _, offset := range c.offsets {
			clocks = append(clocks, noon.Add(offset))
		}
		if got, agreed := Of(clocks, c.monitors); agreed != c.agreed || agreed && !got.Equal(noon) {
			t.Errorf("%v of %d monitors: %v, %v", c.offsets, c.monitors, got, agreed)
		}
	}
}

func TestOnlyAWrongClockIsCorrected(t *testing.T) {
	var r Reference
	want := func(own, corrected time.Time) {
		t.Helper()
		if got, _ := r.Correct(own, int64(time.Minute)); !got.Equal(corrected) {
			t.Errorf("%v becomes %v, want %v", own, got, corrected)
		}
	}
	wrong := noon.Add(time.Hour)
	want(wrong, wrong)
	r.Set(noon.Add(-time.Minute), 0)
	want(noon.Add(time.Second), noon.Add(time.Second))
	want(wrong, noon)
	r.Set(noon.Add(-time.Millisecond), int64(time.Minute)) // a slow message
	want(wrong, noon)
	r.Clear()
	want(wrong, wrong)
}

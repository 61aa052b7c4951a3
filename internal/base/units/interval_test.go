package units

import "testing"

func TestIntervalsAreWrittenAsTyped(t *testing.T) {
	for _, text := range []string{"0s", "500ms", "59s", "1m", "1h", "1h30m", "1d", "7d", "1d1h1m1.5s"} {
		if d, err := Duration(text); err != nil || Interval(d) != text {
			t.Errorf("%s is written as %s (%v)", text, Interval(d), err)
		}
	}
}

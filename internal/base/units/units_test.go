package units

import (
	"strings"
	"testing"
	"time"
)

func check[T comparable](t *testing.T, parse func(string) (T, error), good map[string]T, bad ...string) {
	t.Helper()
	for text, want := range good {
		if got, err := parse(text); got != want || err != nil {
			t.Errorf("%q reads as %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range append(bad, "", "many", "k", "NaN", "Inf", "1e30", strings.Repeat("9", 100)) {
		if got, err := parse(text); err == nil {
			t.Errorf("%q reads as %v", text, got)
		}
	}
}

func TestBytes(t *testing.T) {
	check(t, Bytes, map[string]uint64{"0": 0, "4_096": 4096, "7B": 7, "10G": 10 << 30, " 10 gb\n": 10 << 30, "1.5T": 3 << 39,
		"1.5TiB": 3 << 39, "2Mi": 2 << 20, ".1k": 102, "1E": 1 << 60}, "-1", "1.5", "16E", "1iB", "1GG")
}

func TestCount(t *testing.T) {
	check(t, Count, map[string]uint64{"0": 0, "010": 10, "1_000": 1000, "5k": 5000, "1M": 1e6, "1.5 m": 15e5, "64Ki": 1 << 16},
		"-1", "1.5", "1.0005k", "1MB", "19E")
}

func TestDuration(t *testing.T) {
	check(t, Duration, map[string]time.Duration{"0": 0, "1.5": 1500 * time.Millisecond, "1h 30m": 90 * time.Minute,
		"7d": 168 * time.Hour, "1.5 w": 252 * time.Hour}, "1y", "1h30")
	check(t, DurationWithUnit, map[string]time.Duration{"30d": 720 * time.Hour}, "30")
}

func TestTrimZeros(t *testing.T) {
	for text, want := range map[string]string{"012": "12", "-007": "-7", "0": "0", "00": "0", "0x10": "0x10", "100": "100", "0_10": "10"} {
		if got := TrimZeros(text); got != want {
			t.Errorf("%q gives %q, want %q", text, got, want)
		}
	}
}

func TestMonthsAreNotAnsweredWithMinutes(t *testing.T) {
	for _, text := range []string{"3M", "3mo", "3 Months"} {
		if _, err := DurationWithUnit(text); err == nil || !strings.Contains(err.Error(), "for 3 months write 90d") {
			t.Errorf("%q: %v", text, err)
		}
	}
	for text, want := range map[string]bool{"3m": true, "24 m": true, "30m": false, "3ms": false, "1h3m": false} {
		if MayBeMonths(text) != want {
			t.Errorf("%q may be months: %v", text, !want)
		}
	}
}

package scratch

import (
	"fmt"
	"testing"
	"time"
)

func TestMonthsMatterOnlyBetweenADayAndThatManyMonths(t *testing.T) {
	for unusedFor, want := range map[time.Duration]bool{time.Hour: false, 2 * day: true, 90 * day: true, 94 * day: false} {
		if got := keptByMonths(unusedFor, 3*time.Minute); got != want {
			t.Errorf("unused for %v: %v", unusedFor, got)
		}
	}
}

func TestAFullPatternSplitsAfterItsLiteralNames(t *testing.T) {
	for pattern, want := range map[string]string{
		"- /mnt/a/s*/envs": "[{[mnt] [a s* envs]} {[mnt a] [s* envs]}]",
		"/home/*/keep":     "[{[home] [* keep]}]",
		"/home/*/*":        "[]",
		"ann/scratch/x":    "[]",
	} {
		if got := fmt.Sprint(splitsOf(pattern)); got != want {
			t.Errorf("%s: %s, want %s", pattern, got, want)
		}
	}
}

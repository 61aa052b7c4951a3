package scratch

import (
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

package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

func TestClocksAreComparedWithTheMonitors(t *testing.T) {
	const day = 24 * time.Hour // by which the caller's own clock is slow
	clocks := []clock{
		{"mon.a", day + time.Hour, 0}, {"mon.b", day, 0}, {"mon.c", day - time.Second, 0},
		{"osd.0", day + 3*time.Second, 0},
		{"osd.1", day + 3*time.Second, 1500 * time.Millisecond}, // it only answered slowly
		{"node7:/mnt", day - time.Minute, 0},
	}
	var got []string
	for _, w := range skewWarnings(clocks) {
		got = append(got, w.What)
	}
	want := []string{
		"the clock of mon.a is 1h ahead of that of mon.b",
		"the clock of node7:/mnt is 1m behind that of mon.b",
		"the clock of osd.0 is 3s ahead of that of mon.b",
	}
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}

	for i := range 500 {
		clocks = append(clocks, clock{fmt.Sprint("node", i), 0, 0})
	}
	many := skewWarnings(clocks)
	if len(many) != maxClockWarnings || !strings.Contains(many[len(many)-1].What, "493 more") {
		t.Errorf("503 wrong clocks give %+v", many)
	}
}

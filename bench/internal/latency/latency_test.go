package latency

import (
	"testing"
	"time"
)

func TestTablesGiveMediansAndSlopes(t *testing.T) {
	const ms = time.Millisecond
	selected, err := selectRows([]string{"stream-w*", "untar"})
	if err != nil {
		t.Fatal(err)
	}
	samples := []sample{
		{"untar", 0, 10, 10 * ms, 0}, {"untar", 0, 10, 900 * ms, 0}, {"untar", 0, 10, 5 * ms, 0},
		{"untar", ms, 10, 30 * ms, 0}, {"untar", slopeRTT, 10, 110 * ms, 0},
		{"stream-write", 0, 100, 500 * ms, 7 * ms}, {"stream-write", ms, 100, 2000 * ms, 9 * ms},
	}
	const want = `| workload | ms a file at 0: x | ms a file at 1ms: x | round trips: x |
|---|--:|--:|--:|
| untar | 1.00 | 3.00 | 2.50 |

| workload | MiB/s at 0: x | MiB/s at 1ms: x | % kept: x | p99 ms of 1 MiB at 0: x | p99 ms at 1ms: x |
|---|--:|--:|--:|--:|--:|
| stream-write | 200 | 50 | 25 | 7.0 | 9.0 |

`
	if got := tables(selected, ms, []string{"x"}, [][]sample{samples}); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestAPatternThatMatchesNoRowIsRefused(t *testing.T) {
	if _, err := selectRows([]string{"untar", "nutar"}); err == nil {
		t.Error("no error")
	}
}

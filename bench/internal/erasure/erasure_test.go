package erasure

import (
	"slices"
	"testing"
	"time"
)

// Writes after a short rebuild would make its p99 look better than it is.
func TestOnlyWritesDuringBackgroundWorkCount(t *testing.T) {
	var samples []sample
	for i, reads := range []int64{7, 7, 8, 8, 12, 20, 20} {
		s := sample{took: time.Duration(i) * time.Second}
		s.began.BulkReads = reads
		samples = append(samples, s)
	}
	if got, want := millis(duringBulkReads(samples)), []float64{2000, 3000, 4000}; !slices.Equal(got, want) {
		t.Errorf("kept %v, want %v", got, want)
	}
}

func TestARowMayLackAPeer(t *testing.T) {
	got := table{peers: []string{"a", "b"}}
	got.set("space", 0, "3")
	got.set("encoding", 1, "9")
	got.set("space", 1, "1.5")
	if want := "| measure | a | b |\n|---|--:|--:|\n| space | 3 | 1.5 |\n| encoding |  | 9 |\n"; got.String() != want {
		t.Errorf("got\n%swant\n%s", &got, want)
	}
}

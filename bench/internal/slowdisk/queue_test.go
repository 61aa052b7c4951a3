package slowdisk

import (
	"testing"
	"time"
)

func TestRequestsWaitInOrder(t *testing.T) {
	const ms = time.Millisecond
	q := queue{speed: Speed{BytesPerSecond: 1e6, Seek: 8 * ms}}
	for _, r := range []struct {
		name string
		at   time.Duration
		off  int64
		n    int
		want time.Duration
	}{
		{"a seek and a transfer", 0, 5000, 100_000, 108 * ms},
		{"queued, without a seek", 8 * ms, 105_000, 1000, 101 * ms},
		{"no burst after a pause", time.Hour, 106_000, 2000, 2 * ms},
	} {
		if got := q.add(time.Unix(0, 0).Add(r.at), r.off, r.n); got != r.want {
			t.Errorf("%s: took %v, want %v", r.name, got, r.want)
		}
	}
}

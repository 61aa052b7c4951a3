package repair

import (
	"fmt"
	"math"
	"testing"
)

// Most objects are small, and most bytes are in the large ones.
func TestASampleStandsForAllBytes(t *testing.T) {
	for _, limit := range []int{400, 100_000} {
		s, want, got := sampler{limit: limit}, map[float64]float64{}, map[float64]float64{}
		for i := range 50_000 {
			size := uint64(16 << 10)
			if i%100 == 0 {
				size = 4 << 20
			}
			s.offer(fmt.Sprint(i), size)
			want[float64(size)] += float64(size)
			if len(s.kept) > 2*limit+1 {
				t.Fatalf("%d objects are kept", len(s.kept))
			}
		}
		for _, o := range s.result() {
			got[o.size] += o.standsFor * o.size
		}
		for size, bytes := range want {
			if off := math.Abs(got[size]/bytes - 1); off > 0.2 || limit > 50_000 && off > 0 {
				t.Errorf("a sample of %d has %.0f bytes in objects of %.0f, want %.0f", limit, got[size], size, bytes)
			}
		}
	}
}

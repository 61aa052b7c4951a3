package crush

import (
	"math"
	"testing"
)

// Placement skips devices by this bound, and would change if it were ever too high.
func TestLeastCostIsALowerBound(t *testing.T) {
	for below := uint64(0); below <= math.MaxUint32; below += 1 + below>>16 {
		if u := ^uint32(below); leastCost(u) > negLog2(u) {
			t.Fatalf("u = %d: %d is above %d", u, leastCost(u), negLog2(u))
		}
	}
}

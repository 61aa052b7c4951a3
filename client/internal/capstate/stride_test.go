package capstate

import (
	"testing"

	"github.com/capstan-fs/capstan/client/internal/extent"
)

func TestStrideWantsTurnsOnlyWhileTheyPay(t *testing.T) {
	var s Stride
	write := func(n int, gap uint64, buffered bool) bool {
		for range n {
			s.Wrote(extent.At(s.end+gap, 4000), buffered)
		}
		return s.WantsTurns()
	}
	if write(100, 0, false) || write(100, 4000, true) || write(100, 2*claimGap, false) {
		t.Fatal("sequential, buffered or scattered writes want turns")
	}
	if !write(strideAfter, 4000, false) {
		t.Fatal("interleaved writes want none")
	}
	write(worthwhileTurn, 4000, true)
	s.TurnEnded()
	if !s.WantsTurns() {
		t.Fatal("a long turn has ended them")
	}
	write(1, 4000, true)
	s.TurnEnded()
	if write(strideAfter, 4000, false) || !write(3*strideAfter, 4000, false) {
		t.Fatal("a short turn must delay the next attempt fourfold")
	}
}

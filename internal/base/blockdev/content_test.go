package blockdev

import "testing"

func TestSamplesAreBoundedAndCoverBothEnds(t *testing.T) {
	for _, size := range []int64{512, 1 << 30, 1<<30 + 512, 16_000_900_661_248, 256 << 40} {
		offsets, end := (&Device{Bytes: size}).sampleOffsets(), int64(0)
		for i, at := range offsets {
			maxGap := (size - 1) / spreadSamples
			if i < endSamples || i > len(offsets)-endSamples {
				maxGap = 0
			}
			if at < end || at > end+maxGap || at >= size {
				t.Fatalf("size %d: sample %d is at %d, the one before ends at %d", size, i, at, end)
			}
			end = at + sampleBytes
		}
		if end < size || len(offsets) > spreadSamples+2*endSamples {
			t.Errorf("size %d: %d samples up to %d", size, len(offsets), end)
		}
	}
}

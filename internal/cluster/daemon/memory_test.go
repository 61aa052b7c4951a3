package daemon

import "testing"

func TestMDSMemoryFollowsTheHost(t *testing.T) {
	for available, want := range map[uint64]uint64{256 << 20: 96 << 20, 4 << 30: 1 << 30, 128 << 30: 32 << 30, 1 << 40: 64 << 30} {
		if got := automaticMDSMemory(available); got != want {
			t.Errorf("%d bytes of %d, want %d", got, available, want)
		}
	}
}

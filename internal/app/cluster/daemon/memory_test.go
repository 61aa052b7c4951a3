package daemon

import "testing"

func TestMDSMemoryFollowsTheHost(t *testing.T) {
	for available, want := range map[uint64]uint64{256 << 20: 96 << 20, 4 << 30: 1 << 30, 128 << 30: 32 << 30, 1 << 40: 64 << 30} {
		if got := automaticMDSMemory(available, 1); got != want {
			t.Errorf("%d bytes of %d, want %d", got, available, want)
		}
	}
}

func TestMDSDaemonsOfAServerShareTheBudget(t *testing.T) {
	if got := automaticMDSMemory(64<<30, 4); got != 4<<30 {
		t.Errorf("each of four daemons on a server of 64 GiB gets %d bytes", got)
	}
}

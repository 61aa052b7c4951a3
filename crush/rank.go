package crush

import "slices"

// rankAttempt keeps the draws of Ranked apart from those of the rules.
const rankAttempt = 1 << 30

// Ranked orders devices by their straws for x, the longest first. A device that comes, goes or
// changes its weight does not change the order of the others. No weight may be zero.
func Ranked(x uint64, devices []Device) []int32 {
	straws := make([]straw, len(devices))
	for i, d := range devices {
		straws[i] = straw{d.ID, d.ID, negLog2(uint32(hash(x, d.ID, rankAttempt) >> 32)), uint64(d.Weight)}
	}
	slices.SortFunc(straws, func(a, b straw) int {
		switch {
		case a.longer(b):
			return -1
		case b.longer(a):
			return 1
		}
		return 0
	})
	ids := make([]int32, len(straws))
	for i, s := range straws {
		ids[i] = s.item
	}
	return ids
}

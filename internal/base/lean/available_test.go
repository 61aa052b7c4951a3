package lean

import (
	"os"
	"testing"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

func TestAvailableMemoryIsTheLowerLimit(t *testing.T) {
	fails := func(err error) memlimit.Provider { return func() (uint64, error) { return 0, err } }
	for name, tc := range map[string]struct {
		cgroup memlimit.Provider
		want   uint64
		failed bool
	}{
		"container":      {memlimit.Limit(2 << 30), 2 << 30, false},
		"generous limit": {memlimit.Limit(1 << 40), 64 << 30, false},
		"no limit":       {fails(memlimit.ErrNoLimit), 64 << 30, false},
		"no cgroup":      {fails(memlimit.ErrNoCgroup), 64 << 30, false},
		"unreadable":     {fails(os.ErrPermission), 64 << 30, true},
	} {
		if got, err := lowerLimit(memlimit.Limit(64<<30), tc.cgroup); got != tc.want || (err != nil) != tc.failed {
			t.Errorf("%s: %d bytes, %v", name, got, err)
		}
	}
}

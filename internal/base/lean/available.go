package lean

import (
	"errors"
	"fmt"

	"github.com/KimMachineGun/automemlimit/memlimit"
)

// Available returns the host's memory or the limit of this process's cgroup, whichever is lower.
func Available() (uint64, error) { return lowerLimit(memlimit.FromSystem, memlimit.FromCgroup) }

// lowerLimit returns the host's memory along with the error if the cgroup's limit cannot be read.
func lowerLimit(host, cgroup memlimit.Provider) (uint64, error) {
	total, err := host()
	if err != nil {
		return 0, fmt.Errorf("read the host's memory size: %w", err)
	}
	switch limit, err := cgroup(); {
	case errors.Is(err, memlimit.ErrNoLimit), errors.Is(err, memlimit.ErrNoCgroup):
		return total, nil
	case err != nil:
		return total, fmt.Errorf("read the cgroup's memory limit: %w", err)
	default:
		return min(total, limit), nil
	}
}

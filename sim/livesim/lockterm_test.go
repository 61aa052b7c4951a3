package livesim

import (
	"errors"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// A host that is cut off hears of no fence. It must have stopped granting before another host gets the lock.
func TestNoLockDelegationOutlivesAFence(t *testing.T) {
	acrossEveryFence(t, duringOutage, func(o outage) right {
		ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
		o.earnDelegation(ours)
		return right{
			conflict: func() error { return theirs.flock(wire.LockWrite, true) },
			use: func() error {
				if ours.flock(wire.LockWrite, false) == nil {
					return errors.New("both clients hold the lock")
				}
				return nil
			},
		}
	})
}

package livesim

import (
	"errors"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// A host that is cut off hears of no fence. It must have stopped granting before another host gets the lock.
func TestNoLockDelegationOutlivesAFence(t *testing.T) {
	blocklist := func(o outage) { o.command("blocklist", "add", o.away.Instance().String()) }
	failover := func(o outage) {
		name := o.activeMDS()
		o.kill(name)
		o.start(name)
	}
	for cause, steps := range map[string][]func(outage){
		"a waiter":              nil,
		"a revoke":              {func(o outage) { go o.evict() }},
		"an operator":           {blocklist},
		"a failover":            {failover},
		"operator and failover": {blocklist, failover},
	} {
		t.Run(cause, func(t *testing.T) {
			duringOutage(t, func(o outage) {
				ours, theirs := o.mustOpen(o.away, "f"), o.mustOpen(o.peer, "f")
				o.earnDelegation(ours)
				o.cutOff()
				for _, step := range steps {
					step(o)
				}
				o.must(theirs.flock(wire.LockWrite, true))
				time.AfterFunc(time.Second, func() { o.away.setCut(false) })
				if ours.flock(wire.LockWrite, false) == nil {
					o.Error("both clients hold the lock")
				}
				time.Sleep(time.Minute)
				o.must(errors.Join(theirs.flock(wire.LockUnlock, false), theirs.close()))
			})
		})
	}
}

package server

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// Rule LS: a new holder sends nothing while an earlier one may still answer from memory. That is a
// whole lease from the assignment, unless the monitors know when the last lease began.

// noteFormerLease takes that time from the ack of a beacon. It does not need the lock.
func (d *Daemon) noteFormerLease(ack *wire.MDSBeaconAck) {
	if ack.Rank == wire.NoRank {
		return
	}
	age := int64(ack.FormerLeaseAgeMs) * int64(time.Millisecond)
	left := d.grace() + d.grace()/100 - (age - age/100) // clock rates may differ by 1 %
	end := now() + max(left, 0)
	if known := d.formerLeaseEnd.Load(); known != 0 && known <= end {
		return
	}
	d.formerLeaseEnd.Store(end)
	if left > 0 {
		time.AfterFunc(time.Duration(left), d.tick)
	}
}

// isQuiet reports whether an earlier holder may still answer at the given time.
func (d *Daemon) isQuiet(at int64) bool {
	end := d.formerLeaseEnd.Load()
	return at < d.quiet && (end == 0 || at < end)
}

// stopWhileQuiet keeps a clean stop from cancelling the wait for an earlier holder, by reporting it
// as a crash. It returns false if there is no such wait.
func (d *Daemon) stopWhileQuiet(ctx context.Context) bool {
	_, in, holds := d.mon.FSMap().Holder(d.self.Instance)
	d.mu.Lock()
	waits := holds && in.LeaseWait && (d.assigned == 0 || d.isQuiet(now()))
	d.mu.Unlock()
	if waits {
		d.sayEnded(ctx)
	}
	return waits
}

// sayEnded reports a stop as a crash, so that a successor begins at once.
func (d *Daemon) sayEnded(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	if _, err := d.mon.Call(ctx, &wire.DaemonEnded{Instance: d.self.Instance}); err != nil {
		d.log.Warn().Err(err).Msg("the monitors did not hear of the stop")
	}
}

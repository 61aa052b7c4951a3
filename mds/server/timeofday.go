package server

import (
	"time"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// A rank stamps files, takes snapshots and ends grace periods and claims by the time of day. So it goes by
// the majority of the monitors if its own clock is wrong.

func (d *Daemon) noteAgreedTime(ack *wire.MDSBeaconAck) {
	if ack.AgreedUnixMs == 0 {
		d.agreed.Clear()
	} else {
		d.agreed.Set(time.UnixMilli(ack.AgreedUnixMs), now())
	}
}

// clientClocks compares them with this host's own clock, since that is the one which health reads.
func (d *Daemon) clientClocks(r *mds.Rank) []mds.ClientClock {
	own := time.Now()
	used, _ := d.agreed.Correct(own, now())
	clocks := r.ClientClocks()
	for i := range clocks {
		clocks[i].SkewSeconds += used.Sub(own).Seconds()
	}
	return clocks
}

package server

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

func TestSuccessorWaitsOnlyForTheRestOfALease(t *testing.T) {
	d := &Daemon{cfg: Config{Beacon: time.Hour}}
	start := now()
	d.quiet = start + d.grace()
	quietAfter := func(wait time.Duration) bool { return d.isQuiet(start + int64(wait)) }
	twoHours := uint32(2 * time.Hour / time.Millisecond)

	d.noteFormerLease(&wire.MDSBeaconAck{Rank: wire.NoRank, FormerLeaseAgeMs: twoHours})
	d.noteFormerLease(&wire.MDSBeaconAck{}) // of an older monitor
	if !quietAfter(179 * time.Minute) {
		t.Error("the wait is shortened without a reason")
	}
	d.noteFormerLease(&wire.MDSBeaconAck{FormerLeaseAgeMs: twoHours})
	d.noteFormerLease(&wire.MDSBeaconAck{}) // of a new leader
	if !quietAfter(62*time.Minute) || quietAfter(70*time.Minute) {
		t.Error("the wait is not the lease's last hour, with a margin for drift")
	}
}

package snapadmin

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func TestGreedyHoldersLeaveRoomForOthersAndForRoot(t *testing.T) {
	const limit = wire.MaxAllSnapshots
	used := 0
	for holder := range 1000 {
		own := 0
		for ; withinShare(own, used, limit); own++ {
			used++
		}
		if own > limit/5 || holder < 10 && own < 4*wire.MaxSnapshots {
			t.Fatalf("holder %d has got %d snapshots", holder, own)
		}
	}
	if limit-used < limit/8 {
		t.Errorf("%d are left for root", limit-used)
	}
}

func TestOnlyAProtectedScheduleExpiresProtectedSnapshots(t *testing.T) {
	protected := &wire.SnapTerms{Protected: true}
	rows := []*wire.Snapshot{{ID: 1, State: wire.SnapLive, Terms: protected}, {ID: 2, State: wire.SnapLive, Terms: protected}}
	for s, want := range map[wire.SnapSchedule]int{
		{Last: 1, Protected: true}: 1, {Last: 1}: 0, {Last: 1, UID: 1001}: 0, {Last: 1, Protected: true, Key: "tenant"}: 0,
	} {
		if got := expired(s, rows); len(got) != want {
			t.Errorf("%+v expires %v", s, got)
		}
	}
}

func TestADeletionWaitsForTheLeasesOfOtherSessions(t *testing.T) {
	var l leases[wire.SnapID]
	l.grant(0, 1, 10, 100)
	l.grant(0, 1, 20, 5000)
	l.grant(0, 2, 20, 100)
	l.grant(0, 3, 20, 5000)
	for id, want := range map[wire.SnapID]int64{1: leaseNs(100), 2: 0} {
		if got := l.close(id, 20); got != want || l.grant(0, id, 10, 100) != 0 {
			t.Errorf("snapshot %d may be deleted at %d, want %d; or it was leased again", id, got, want)
		}
	}
	if got := l.close(3, 10); got != leaseNs(wire.MaxSnapLeaseMs) {
		t.Errorf("a lease ends at %d", got)
	}
}

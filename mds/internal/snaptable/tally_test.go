package snaptable

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/wire"
)

func TestSchedulesAreIndexedInOrderAndByHolder(t *testing.T) {
	var table Table
	for _, s := range []wire.SnapSchedule{
		{Root: 9, EverySeconds: 60}, {Root: 3, EverySeconds: 60, UID: 7}, {Root: 5, EverySeconds: 60, UID: 7},
		{Root: 4, EverySeconds: 60}, {Root: 9, EverySeconds: 60, UID: 7}, {Root: 5}, {Root: 6},
	} {
		table.SetSchedule(s)
	}
	all, own := table.Scheduled(3), table.ScheduledBy(Holder{UID: 7}, 0)
	if !slices.Equal(all, []wire.Ino{4, 9}) || !slices.Equal(own, []wire.Ino{3, 9}) || table.SchedulesOf(Holder{}) != 1 {
		t.Errorf("after 3: %v; of user 7: %v", all, own)
	}
}

func TestOnlyLiveSnapshotsOfMirrorsAreIndexed(t *testing.T) {
	var table Table
	round := mirrorname.Name{Kind: mirrorname.Received, Pair: "0000000a"}.String()
	table.Apply([]wire.Snapshot{
		{ID: 1, Root: 1, Name: round, State: wire.SnapLive}, {ID: 2, Root: 1, Name: "daily", State: wire.SnapLive},
		{ID: 3, Root: 2, Name: round, State: wire.SnapLive}, {ID: 1, Root: 1, Name: round, State: wire.SnapDeleted},
	})
	if rows := table.OfMirrors(); len(rows) != 1 || rows[0].ID != 3 {
		t.Errorf("got %v", rows)
	}
}

package snapadmin

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/wire"
)

func TestRetention(t *testing.T) {
	var rows []*wire.Snapshot
	for i, taken := range []string{"2025-12-31 22:00", "2025-12-31 23:00", "2026-01-01 10:00", "2026-01-05 09:00", "2026-01-05 10:00", "2026-01-05 10:30"} {
		at, err := time.Parse("2006-01-02 15:04", taken)
		if err != nil {
			t.Fatal(err)
		}
		rows = append(rows, &wire.Snapshot{ID: wire.SnapID(i + 1), State: wire.SnapLive, Created: wire.TimeOf(at)})
	}
	// Neither one that a user took nor a deleted one counts.
	rows = append(rows, &wire.Snapshot{ID: 7, State: wire.SnapLive, Nonce: 1}, &wire.Snapshot{ID: 8, State: wire.SnapDeleted})
	for schedule, want := range map[wire.SnapSchedule][]wire.SnapID{
		{Last: 2}:            {4, 3, 2, 1},
		{Hourly: 2}:          {5, 3, 2, 1},
		{Daily: 3}:           {5, 4, 1},
		{Weekly: 9}:          {5, 4, 2, 1},
		{Monthly: 9}:         {5, 4, 3, 1},
		{Last: 2, Yearly: 2}: {4, 3, 1},
	} {
		if got := expired(schedule, rows); !slices.Equal(got, want) {
			t.Errorf("%+v deletes %v, want %v", schedule, got, want)
		}
	}
}

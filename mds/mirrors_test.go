package mds

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/wire"
)

func TestMirrorsAreFoundByTheirSnapshots(t *testing.T) {
	const pair = "0123abcd"
	now := time.Date(2026, 1, 2, 0, 0, 0, 0, time.UTC)
	var rows []*wire.Snapshot
	add := func(path string, kind mirrorname.Kind, minutesAgo time.Duration, incomplete bool) {
		name := mirrorname.Name{Kind: kind, Pair: pair, Incomplete: incomplete, Taken: now.Add(-minutesAgo * time.Minute)}
		rows = append(rows, &wire.Snapshot{Root: wire.Ino(path[1]), Path: path, Name: name.String(), State: wire.SnapLive})
	}
	add("/stuck", mirrorname.Received, 95, false)
	add("/stuck", mirrorname.Received, 90, true)
	add("/hourly", mirrorname.Received, 140, false)
	add("/hourly", mirrorname.Received, 80, false)
	add("/live", mirrorname.Received, 500, false)
	add("/live", mirrorname.Promoted, 500, false)
	add("/live", mirrorname.Sent, 10, false)
	add("/live", mirrorname.Sent, 1, false)
	add("/user", mirrorname.Received, 999, true)
	rows[len(rows)-1].Terms = &wire.SnapTerms{UID: 1001}
	want := []Mirror{
		{Path: "/stuck", Role: "target", Pair: pair, LagSeconds: 90 * 60, Incomplete: true, Behind: true},
		{Path: "/hourly", Role: "target", Pair: pair, LagSeconds: 80 * 60},
		{Path: "/live", Role: "source", Pair: pair, LagSeconds: 10 * 60},
	}
	if got := findMirrors(rows, now); !slices.Equal(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

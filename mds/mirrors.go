package mds

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxMirrors = 100 // in a list
	// A mirror is behind after so many of its last intervals, and no sooner than after minPatience.
	missedRounds = 3
	minPatience  = time.Hour
)

// Mirror is a directory that is the source or the target of one of root's mirrors, as its snapshots show it.
type Mirror struct {
	Path       string  `json:"path"` // at its last round
	Role       string  `json:"role"` // source or target
	Pair       string  `json:"pair"` // the same in both clusters
	LagSeconds float64 `json:"lag_seconds"`
	Incomplete bool    `json:"incomplete"` // known only at the target
	Behind     bool    `json:"behind"`     // likewise
}

// Mirrors lists those with the longest lags. Only rank 0 has any.
func (r *Rank) Mirrors() []Mirror {
	if r.snaps.admin == nil {
		return []Mirror{}
	}
	return findMirrors(r.snaps.cover.Table.OfMirrors(), time.Unix(r.env.Wall.Sec, int64(r.env.Wall.Nsec)))
}

// findMirrors takes the rows oldest first.
func findMirrors(rows []*wire.Snapshot, now time.Time) []Mirror {
	type key struct {
		root wire.Ino
		pair string // empty for a target, which has one source at a time
	}
	found := map[key]Mirror{}
	for _, row := range rows {
		if row.State != wire.SnapLive || row.Taker().UID != 0 {
			continue
		}
		name, target := mirrorname.Parse(row.Name), key{root: row.Root}
		lag := max(0, now.Sub(name.Taken))
		m := Mirror{Path: row.Path, Pair: name.Pair, LagSeconds: lag.Seconds(), Incomplete: name.Incomplete}
		switch _, known := found[key{row.Root, name.Pair}]; {
		case mirrorname.Promotes(row.Name):
			delete(found, target)
		case name.Kind == mirrorname.Received:
			if previous, has := found[target]; has {
				m.Behind = lag > minPatience && m.LagSeconds > missedRounds*(previous.LagSeconds-m.LagSeconds)
			}
			m.Role = "target"
			found[target] = m
		case name.Kind == mirrorname.Sent && !known: // a later one is that of a round in progress
			m.Role = "source"
			found[key{row.Root, name.Pair}] = m
		}
	}
	list := slices.AppendSeq([]Mirror{}, maps.Values(found))
	slices.SortFunc(list, func(a, b Mirror) int {
		return cmp.Or(cmp.Compare(b.LagSeconds, a.LagSeconds), cmp.Compare(a.Path, b.Path),
			cmp.Compare(a.Role, b.Role), cmp.Compare(a.Pair, b.Pair))
	})
	return list[:min(len(list), maxMirrors)]
}

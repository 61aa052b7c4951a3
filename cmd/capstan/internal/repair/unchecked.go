package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

// shardCheckPatience is how long `damage accept` waits for the check of a PG's shards.
const shardCheckPatience = 30 * time.Second

// uncheckedPGs lists the PGs that have gone on from an older copy, and do not know yet which shards they lack.
func uncheckedPGs(m *clustermap.OSDMap, rows []pgRow) (pgs []string) {
	rewound := map[string]bool{}
	for _, id := range m.PGIDs() {
		rewound[id.String()] = m.LastRewind(id) != clustermap.Rewind{}
	}
	for _, r := range rows {
		if rewound[r.PG] && r.Coding != nil && !r.Coding.Counted {
			pgs = append(pgs, r.PG)
		}
	}
	slices.Sort(pgs)
	return pgs
}

// awaitShardChecks keeps `damage accept` from taking a file off the list while it may still prove unreadable.
func (s *objectStore) awaitShardChecks(ctx context.Context) error {
	for began := time.Now(); s.mon.OSDMap().UsesCoding(); {
		dump, err := connect.MonCommand(ctx, s.mon, "pg", "dump")
		if err != nil {
			return err
		}
		var rows []pgRow
		if err := json.Unmarshal(dump, &rows); err != nil {
			return fmt.Errorf("pg dump: %w", err)
		}
		pgs := uncheckedPGs(s.mon.OSDMap(), rows)
		if len(pgs) == 0 {
			break
		}
		if time.Since(began) > shardCheckPatience {
			return fmt.Errorf("the shards of pg %s are still being checked: try again when `capstan health` no longer says SHARDS_UNCHECKED",
				strings.Join(pgs, ", "))
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-time.After(time.Second):
		}
	}
	return nil
}

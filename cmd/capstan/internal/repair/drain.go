package repair

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/wire"
)

// pgRow is the part of a "pg dump" row that a drain needs.
type pgRow struct {
	PG       string `json:"pg"`
	InSync   []int  `json:"in_sync"`
	Learners []int  `json:"learners"`

	Coding *wire.CodingStat `json:"coding"`
}

// mayHaveShards reports whether the OSD has shards of the PG, or that is not known yet.
func (r pgRow) mayHaveShards(id int) bool {
	return r.Coding != nil && (!r.Coding.Counted || slices.Contains(r.Coding.Holders, wire.OSDID(id)))
}

// WaitDrained waits until no PG needs the OSD. It calls progress when the count changes.
func WaitDrained(ctx context.Context, e *connect.Env, id string, progress func(left int, waited time.Duration)) error {
	n, err := strconv.Atoi(id)
	if err != nil {
		return fmt.Errorf("no OSD %q", id)
	}
	began, last := time.Now(), -1
	for {
		v, err := e.MonCommand(ctx, "pg", "dump")
		if err != nil {
			return err
		}
		var rows []pgRow
		if err := json.Unmarshal(v, &rows); err != nil {
			return fmt.Errorf("pg dump: %w", err)
		}
		left := 0
		for _, r := range rows {
			if slices.Contains(r.InSync, n) || slices.Contains(r.Learners, n) || r.mayHaveShards(n) {
				left++
			}
		}
		if left == 0 {
			return checkNoShardsAwaited(ctx, e, id)
		}
		if left != last {
			last = left
			progress(left, time.Since(began))
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%d PGs are still on osd.%s; it goes on, `capstan osd drain %s` waits again: %w", left, id, id, ctx.Err())
		case <-time.After(500 * time.Millisecond):
		}
	}
}

// checkNoShardsAwaited follows a drain, which moves only the shards that the running primaries know.
func checkNoShardsAwaited(ctx context.Context, e *connect.Env, id string) error {
	maps := e.Admin(ctx, "").Maps()
	if maps.OSD == nil {
		return fmt.Errorf("read the OSD map: %w", maps.Err)
	}
	if why := health.WhyShardsAreAwaited(maps.OSD); why != "" {
		return fmt.Errorf("keep osd.%s: %s; end that warning, and then run `capstan osd drain %s` again", id, why, id)
	}
	return nil
}

// WaitReadBack waits until the new copies of a drained OSD's PGs have been read. It calls progress when
// the reason for waiting changes.
func WaitReadBack(ctx context.Context, e *connect.Env, id string, progress func(waitsFor string)) error {
	n, err := strconv.ParseInt(id, 10, 32)
	if err != nil {
		return fmt.Errorf("no OSD %q", id)
	}
	for said := ""; ; {
		waitsFor := e.Admin(ctx, "").ReadBack(ctx, wire.OSDID(n))
		if waitsFor == "" {
			return nil
		}
		if waitsFor != said {
			said = waitsFor
			progress(waitsFor)
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s; `capstan osd drain %s` waits again: %w", waitsFor, id, ctx.Err())
		case <-time.After(500 * time.Millisecond):
		}
	}
}

package health

import (
	"context"
	"encoding/json"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

// Recovery is the progress of recovery and backfill, as the primaries report it.
type Recovery struct {
	PGs     int    `json:"pgs"`     // with members being filled
	Objects uint64 `json:"objects"` // in them
	Missing uint64 `json:"missing"` // not yet copied, as far as they are listed
	PerSec  uint64 `json:"objects_per_second"`
	ETA     int64  `json:"eta_seconds"` // -1: not known
}

// recovery sums up what primaries report; nil when no PG is being filled.
func recovery(ctx context.Context, e *connect.Env) (*Recovery, error) {
	v, err := e.MonCommand(ctx, "pg", "dump")
	if err != nil {
		return nil, err
	}
	var rows []struct {
		Learners         []int32
		Objects, Missing uint64
	}
	if err := json.Unmarshal(v, &rows); err != nil {
		return nil, err
	}
	r := &Recovery{ETA: -1}
	for _, p := range rows {
		if len(p.Learners) > 0 {
			r.PGs++
			r.Objects += p.Objects
			r.Missing += p.Missing
		}
	}
	if r.PGs == 0 {
		return nil, nil
	}
	return r, nil
}

// addRecovery takes two samples to estimate the rate. OSDs report once a second.
func addRecovery(ctx context.Context, e *connect.Env, s *Status) error {
	r, err := recovery(ctx, e)
	if err != nil || r == nil || r.Missing == 0 {
		s.Recovery = r
		return err
	}
	const between = 2 * time.Second
	t := time.NewTimer(between)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return ctx.Err()
	}
	again, err := recovery(ctx, e)
	s.Recovery = again
	if err != nil || again == nil {
		return err
	}
	if again.Missing < r.Missing {
		again.PerSec = max(1, (r.Missing-again.Missing)/uint64(between/time.Second))
		again.ETA = int64(again.Missing / again.PerSec)
	}
	return nil
}

package vfs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

// ClusterTime returns the earliest of the clocks of rank 0 and a majority of the monitors, so that one
// server whose clock is fast makes no file look old. This host's clock plays no part.
func (s *Session) ClusterTime(ctx context.Context) (time.Time, error) {
	clocks, err := s.env.MonitorClocks(ctx, s.mons.MonMap())
	if err != nil {
		return time.Time{}, err
	}
	if now, ok, err := connect.MonitorTime(ctx, s.mons); err != nil {
		return time.Time{}, err
	} else if ok { // the leader may be the only one of an older version that tells
		clocks = append(clocks, now)
	}
	if now, ok := s.Client.RankTime(); ok {
		clocks = append(clocks, now)
	}
	if len(clocks) == 0 {
		return time.Time{}, errors.New("the cluster does not report its time: upgrade its daemons to version 0.3.0")
	}
	return slices.MinFunc(clocks, time.Time.Compare), nil
}

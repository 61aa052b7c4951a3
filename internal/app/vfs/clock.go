package vfs

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

// ClusterTime returns the earlier of the clocks of the leading monitor and rank 0, so that one
// clock that is fast makes no file look old. This host's clock plays no part.
func (s *Session) ClusterTime(ctx context.Context) (time.Time, error) {
	var clocks []time.Time
	if now, ok, err := connect.MonitorTime(ctx, s.mons); err != nil {
		return time.Time{}, err
	} else if ok {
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

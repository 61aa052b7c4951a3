package scratch

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/mon"
)

const backlogTimeout = time.Minute

var errNoBacklog = errors.New("the monitors do not say how much of the pool waits to be encoded")

// waitingBytes asks the monitors how much of a pool is still to be encoded.
func waitingBytes(ctx context.Context, s *vfs.Session, pool uint32) (uint64, error) {
	ctx, cancel := context.WithTimeout(ctx, backlogTimeout)
	defer cancel()
	df, err := s.MonCommand(ctx, "df")
	if err != nil {
		return 0, err
	}
	var pools []mon.PoolUsage
	if err := json.Unmarshal(df, &pools); err != nil {
		return 0, err
	}
	for _, p := range pools {
		if p.ID == pool && p.Coding != nil {
			return p.Coding.WaitingBytes, nil
		}
	}
	return 0, nil
}

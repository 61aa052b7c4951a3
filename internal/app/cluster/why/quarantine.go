package why

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

const suspectsTimeout = 3 * time.Second

// askQuarantines finds out which of the OSDs that are down are kept so by the monitors.
func (s *snapshot) askQuarantines(ctx context.Context) error {
	if s.admin.MonCommand == nil || !slices.Contains(slices.Collect(maps.Values(s.down)), true) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, suspectsTimeout)
	defer cancel()
	findings, err := connect.ParseSuspects(s.admin.MonCommand(ctx, "suspects"))
	if err != nil {
		return err
	}
	s.keptDown = map[string]string{}
	for _, f := range findings {
		if f.Obstacle != "" {
			continue
		}
		for _, id := range f.OSDs {
			s.keptDown[osdName(id)] = fmt.Sprintf("%s is quarantined: %s", f.Subject, f.Evidence)
		}
	}
	return nil
}

package why

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/mon"
)

const suspectsTimeout = 3 * time.Second

// askQuarantines finds out which of the OSDs that are down are kept so by the monitors.
func (s *snapshot) askQuarantines(ctx context.Context) error {
	if s.admin.MonCommand == nil || !slices.Contains(slices.Collect(maps.Values(s.down)), true) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, suspectsTimeout)
	defer cancel()
	text, err := s.admin.MonCommand(ctx, "suspects")
	if _, older := errors.AsType[*mon.Refused](err); older {
		return nil
	}
	if err != nil {
		return err
	}
	var findings []triage.Finding
	if err := json.Unmarshal(text, &findings); err != nil {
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

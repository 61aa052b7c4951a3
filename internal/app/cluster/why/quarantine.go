package why

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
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
	s.askEnds(ctx)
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

// askEnds finds out why OSDs have ended. Without an answer, as from older monitors, they are merely down.
func (s *snapshot) askEnds(ctx context.Context) {
	var notes map[wire.OSDID]mon.OSDNote
	if text, err := s.admin.MonCommand(ctx, "osd", "notes"); err != nil || json.Unmarshal(text, &notes) != nil {
		return
	}
	s.ends = map[string]string{}
	for id, note := range notes {
		s.ends[osdName(id)] = cmp.Or(note.StartError, note.Ended)
	}
}

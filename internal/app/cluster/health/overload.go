package health

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/monc"
)

// fetchOverload asks the leading monitor whether the ranks are too few. Older monitors do not know.
func (s *Status) fetchOverload(ctx context.Context, m *monc.Client) error {
	text, err := connect.MonCommand(ctx, m, "overload")
	if refused := new(mon.Refused); errors.As(err, &refused) {
		return nil
	}
	if err != nil {
		return err
	}
	var fs struct {
		Auto     bool   `json:"auto_ranks"`
		Overload string `json:"overload"`
	}
	if err := json.Unmarshal(text, &fs); err != nil {
		return fmt.Errorf("the monitors' status of the ranks: %w", err)
	}
	if fs.Overload == "" {
		return nil
	}
	advice := "let the monitors add ranks: `capstan fs set ranks auto`"
	if fs.Auto {
		advice = "a further rank needs the balancer and a spare MDS: add a server, or raise `mds_per_server` if the servers have idle cores"
	}
	s.warn(warn("RANKS_TOO_FEW", "cluster", advice, "%s", fs.Overload))
	return nil
}

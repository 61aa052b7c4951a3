package inspect

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

// Balance asks rank 0 for the load of all ranks and the balancer's decisions.
func Balance(ctx context.Context, c *adminc.Client) (*mds.BalanceState, error) {
	answers, _, err := adminc.SurveyRanks[mds.BalanceState](ctx, c, 0, "balance")
	if err != nil {
		return nil, err
	}
	return &answers[0].Value, nil
}

// BalanceLine summarizes the balancer for `capstan status`.
func BalanceLine(s *mds.BalanceState) string {
	on := "off"
	if s.On {
		on = "on"
	}
	return fmt.Sprintf("balance  %s, moves so far: %d; %s", on, s.Counts.Moves, printable.Escape(s.Said))
}

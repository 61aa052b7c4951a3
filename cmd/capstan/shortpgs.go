package main

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
)

// countShortPGs counts the PGs for which placement finds fewer OSDs than their pool has replicas.
func countShortPGs(ctx context.Context, env *connect.Env) (short int, _ error) {
	monitors, err := env.DialMonitors(ctx)
	if err != nil {
		return 0, err
	}
	defer monitors.Close()
	m := monitors.OSDMap()
	for id := range m.PGs {
		if len(m.Wanted(id)) < m.Pools[id.Pool].Size {
			short++
		}
	}
	return short, nil
}

// warnOfShortPGs follows a change of placement, before which countShortPGs has returned before.
func warnOfShortPGs(cmd *cobra.Command, env *connect.Env, before int) error {
	short, err := countShortPGs(cmd.Context(), env)
	if err != nil {
		return fmt.Errorf("the change was made, but its effect on the PGs is unknown: %w", err)
	}
	if short > before {
		warnf(cmd, "%d more PGs now have too few OSDs for their replicas: undo this change, or add an OSD that they may use", short-before)
	}
	return nil
}

package main

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/mds"
)

// intervalText spells seconds out, because --every 24 is easily meant as hours.
func intervalText(seconds uint32) string {
	interval := time.Duration(seconds) * time.Second
	if interval < time.Minute {
		return fmt.Sprintf("%v (seconds, not hours)", interval)
	}
	return units.Interval(interval)
}

func snapSchedulesCmd() *cobra.Command {
	var flags confFlags
	cmd := &cobra.Command{Use: "schedules", Short: "List all schedules with their last success", Args: cobra.NoArgs}
	flags.add(cmd)
	table := func(b *strings.Builder, list []mds.Schedule) {
		b.WriteString("EVERY\tLAST SUCCESS\tDIRECTORY\tSTATE\n")
		for _, s := range list {
			last := "none"
			if !s.LastSuccess.IsZero() {
				last = s.LastSuccess.Format(time.RFC3339)
			}
			state := cmp.Or(s.Error, "ok")
			if s.Paused {
				state = "paused"
			}
			printable.Writef(b, "%v\t%s\t%s\t%s\n", units.Interval(time.Duration(s.EverySeconds)*time.Second), last, s.Name(), state)
		}
	}
	return snapVerb(cmd, table, func(ctx context.Context, _ []string) ([]mds.Schedule, error) {
		env, err := flags.tool()
		if err != nil {
			return nil, err
		}
		return allSchedules(ctx, env.Admin(ctx, ""))
	})
}

func allSchedules(ctx context.Context, c *adminc.Client) ([]mds.Schedule, error) {
	all := []mds.Schedule{}
	for after := "0"; ; after = all[len(all)-1].Ino.String() {
		answer, err := c.CallRank(ctx, 0, "schedules", after)
		if err != nil {
			return nil, err
		}
		var page mds.Schedules
		if err := json.Unmarshal(answer, &page); err != nil {
			return nil, fmt.Errorf("the answer of rank 0: %w", err)
		}
		all = append(all, page.List...)
		if page.Left == 0 || len(page.List) == 0 {
			return all, nil
		}
	}
}

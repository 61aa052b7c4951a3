package main

import (
	"context"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// addDamage names the files of which the scrubs found no good copy, and returns them all.
func addDamage(ctx context.Context, env *connect.Env, dir string, sums []repair.PGScrubbed) []health.Damage {
	var pgs []string
	byPG := map[string]*repair.PGScrubbed{}
	for i, s := range sums {
		if s.Unsure > 0 {
			pgs, byPG[s.PG] = append(pgs, s.PG), &sums[i]
		}
	}
	if len(pgs) == 0 {
		return nil
	}
	damaged := inspect.Damaged(ctx, env.Admin(ctx, dir), pgs)
	repair.FindPaths(ctx, env, damaged)
	for _, d := range damaged {
		byPG[d.PG].Damaged = append(byPG[d.PG].Damaged, d)
	}
	return damaged
}

// scrubCmds are `pg scrub`, `pg deep-scrub` and `pg repair`.
func scrubCmds() []*cobra.Command {
	var cmds []*cobra.Command
	for _, k := range []struct {
		name, short  string
		deep, repair bool
	}{
		{"scrub", "Compare versions and sizes of a PG's replicas", false, false},
		{"deep-scrub", "Compare a PG's data and replace corrupt copies", true, false},
		{"repair", "Deep-scrub and resolve differences by majority", true, true},
	} {
		var f confFlags
		var noWait, asJSON bool
		cmd := &cobra.Command{Use: k.name + " PG|all", Short: k.short, Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error {
				env, err := f.tool()
				if err != nil {
					return err
				}
				sums, err := repair.Scrub(cmd.Context(), env, args[0], k.deep, k.repair, !noWait)
				damaged := addDamage(cmd.Context(), env, filepath.Dir(conf.Find(f.path)), sums)
				if asJSON {
					if perr := printJSON(cmd, sums); perr != nil {
						return perr
					}
					return err
				}
				for _, s := range sums {
					fmt.Fprintln(cmd.OutOrStdout(), s.Text())
				}
				if _, perr := fmt.Fprint(cmd.OutOrStdout(), health.DamageText(damaged)); perr != nil && err == nil {
					return perr
				}
				return err
			}}
		f.add(cmd)
		cmd.Flags().BoolVar(&noWait, "no-wait", false, "return without waiting for completion")
		cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
		cmds = append(cmds, cmd)
	}
	return cmds
}

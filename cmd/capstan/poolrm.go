package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
)

// poolCmd is `pool`.
func poolCmd() *cobra.Command {
	cmd := monWords("pool", "Manage pools", poolWords)
	cmd.AddCommand(poolRmCmd(), poolEstimateCmd())
	return cmd
}

func poolRmCmd() *cobra.Command {
	var f confFlags
	var yes, asJSON bool
	cmd := &cobra.Command{Use: "rm NAME", Short: "Delete a pool and its objects", Args: cobra.ExactArgs(1),
		Long: `Permanently deletes a pool. OSDs remove its objects in the background.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			r, err := repair.RemovePool(cmd.Context(), env, args[0], yes)
			if err != nil {
				return err
			}
			what := fmt.Sprintf("pool %q with %d objects (%s)", r.Pool, r.Objects, report.Size(r.Bytes))
			if !yes {
				return fmt.Errorf("%s would be deleted for good\nnothing was done; --yes does it", what)
			}
			if asJSON {
				return printJSON(cmd, r)
			}
			fmt.Fprintf(cmd.OutOrStdout(), "%s is removed: OSDs delete it in the background, `capstan osd df` shows how far\n", what)
			return nil
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm; without it, only show what would be lost")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

package main

import (
	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// subtreesCmd is `capstan fs subtrees`.
func subtreesCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "subtrees", Short: "Show which rank serves each subtree", Args: cobra.NoArgs,
		Long: `Lists the subtree roots of all ranks. A directory that is spread over ranks
has one line per fragment. A path may be out of date while a rank is discovering its
ancestors.`,
		RunE: w.run(func(cmd *cobra.Command, _ []string) error {
			list, silent, err := inspect.Subtrees(cmd.Context(), w.admin)
			if err != nil {
				return err
			}
			sayMissing(cmd, silent...)
			if w.json {
				return printJSON(cmd, list)
			}
			out := cmd.OutOrStdout()
			for _, r := range list {
				for _, s := range r.Subtrees {
					part := ""
					if s.From != "" {
						part = "  names from " + s.From + " on"
					}
					if _, err := printable.Fprintf(out, "rank %-3d %s%s  (ino %s, %s, works %.0f %% of the time for it)\n", r.Rank, s.Path, part, s.Ino, r.Daemon, 100*s.Load); err != nil {
						return err
					}
				}
				if len(r.Subtrees) == 0 {
					if _, err := printable.Fprintf(out, "rank %-3d nothing  (%s)\n", r.Rank, r.Daemon); err != nil {
						return err
					}
				}
			}
			return nil
		})}
	w.add(cmd)
	return cmd
}

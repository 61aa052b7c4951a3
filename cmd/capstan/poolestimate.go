package main

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
)

func poolEstimateCmd() *cobra.Command {
	var f confFlags
	var objects int
	var asJSON bool
	cmd := &cobra.Command{Use: "estimate NAME", Short: "Show what compression would save in a pool", Args: cobra.ExactArgs(1),
		Long: `Reads a random sample of the pool's objects and compresses it as the OSDs would. It changes nothing.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if objects < 1 || objects > repair.MaxEstimateObjects {
				return fmt.Errorf("--objects is a number from 1 to %d, not %d", repair.MaxEstimateObjects, objects)
			}
			env, err := f.tool()
			if err != nil {
				return err
			}
			e, err := repair.EstimateCompression(cmd.Context(), env, args[0], objects)
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd, e)
			}
			_, err = io.WriteString(cmd.OutOrStdout(), estimateText(e))
			return err
		}}
	f.add(cmd)
	cmd.Flags().IntVar(&objects, "objects", 128, "how many objects to read; more give a closer estimate")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func estimateText(e *repair.Estimate) string {
	text := fmt.Sprintf("pool %q stores %s; the sample has %s in %d objects\n",
		e.Pool, report.Size(e.Stored), report.Size(e.SampledBytes), e.SampledObjects)
	if e.Unreadable > 0 {
		text += fmt.Sprintf("%d more objects could not be read: `capstan damage ls` names their files\n", e.Unreadable)
	}
	if e.Without == 0 {
		return text + "there is no data to estimate from\n"
	}
	return text + fmt.Sprintf("without compression  %s on the OSDs\nwith compression     %s, %.2f times as much; it saves %s\n",
		report.Size(e.Without), report.Size(e.With), float64(e.With)/float64(e.Without), report.Size(e.Without-e.With))
}

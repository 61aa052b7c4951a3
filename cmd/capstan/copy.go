package main

import (
	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/treecopy"
)

func copyCmd() *cobra.Command {
	var c treecopy.Copy
	var printer treecopy.Printer
	cmd := &cobra.Command{Use: "copy SRC DST", Short: "Copy a directory tree in parallel", Args: cobra.ExactArgs(2),
		Long: `Copies the contents of the directory SRC into DST, between any two mounted file systems. It keeps
hard links, holes, owners, modes, times, ACLs and xattrs, and between Capstan or CephFS mounts also
quotas and layouts. Run it again to resume, or to copy what has changed. Entries of DST that SRC does
not have stay. Progress and failures go to standard error. It succeeds only if all is copied and durable.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c.Source, c.Destination = args[0], args[1]
			printer.Out, printer.Progress = cmd.OutOrStdout(), cmd.PrintErrln
			surviveClosedPipe()
			return printer.Run(cmd.Context(), &c)
		}}
	cmd.Flags().IntVarP(&c.Jobs, "jobs", "j", 32, "files to copy at a time")
	cmd.Flags().BoolVar(&c.Verify, "verify", false, "read both trees again at the end, and compare them")
	cmd.Flags().StringSliceVar(&c.SkipXattrs, "skip-xattr", nil, "do not copy xattrs that match these `patterns`")
	cmd.Flags().BoolVarP(&printer.Quiet, "quiet", "q", false, "do not show progress")
	cmd.Flags().BoolVar(&printer.JSON, "json", false, "print a line of JSON for each failure, and one for the totals")
	return cmd
}

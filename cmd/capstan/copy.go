package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/base/exclude"
)

func copyCmd() *cobra.Command {
	var c treecopy.Copy
	var printer treecopy.Printer
	var lists []string
	cmd := &cobra.Command{Use: "copy SRC DST", Short: "Copy a directory tree in parallel, or one file", Args: cobra.ExactArgs(2),
		Long: `Copies the contents of the directory SRC into DST, between any two mounted file systems. If SRC is a
file, DST is its copy or a directory for that. It keeps hard links, holes, owners, modes, times, ACLs,
xattrs and chattr's i and a, and between Capstan or CephFS mounts also quotas and layouts. Run it again
to resume, or to copy what has changed. Without --delete, entries of DST that SRC does not have stay.
Progress and failures go to standard error. It succeeds only if all is copied and durable.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			c.Source, c.Destination = args[0], args[1]
			c.Caution = func(harm string) error { return warnAndPause(cmd, harm, "end the source with /.") }
			for _, file := range lists {
				patterns, err := exclude.ReadList(file)
				if err != nil {
					return fmt.Errorf("--exclude-from: %w", err)
				}
				for _, pattern := range patterns {
					if exclude.Plain(pattern) != pattern {
						return fmt.Errorf("%s: %q has a comment or quotes: give a comment a line of its own, or write \\# in a name", file, pattern)
					}
				}
				if len(patterns) == 0 {
					return fmt.Errorf("the list %s excludes nothing: fill it, or leave out --exclude-from", file)
				}
				c.Exclude = append(c.Exclude, patterns...)
			}
			printer.Out, printer.Progress = cmd.OutOrStdout(), cmd.PrintErrln
			defer surviveLostOutput(cmd)()
			err := printer.Run(cmd.Context(), &c)
			for _, warning := range c.Warnings {
				cmd.PrintErrln("warning:", warning)
			}
			return err
		}}
	cmd.Flags().IntVarP(&c.Jobs, "jobs", "j", 32, "files to copy at a time")
	cmd.Flags().BoolVar(&c.Verify, "verify", false, "read both trees again at the end, and compare them")
	cmd.Flags().StringArrayVar(&c.Exclude, "exclude", nil, "neither copy nor delete what matches; give one flag for each of the `patterns`")
	cmd.Flags().StringArrayVar(&lists, "exclude-from", nil, "read such patterns from this `file`, one on each line")
	cmd.Flags().BoolVar(&c.Delete, "delete", false, "remove from DST what SRC does not have")
	cmd.Flags().BoolVarP(&printer.DryRun, "dry-run", "n", false, "only list what would change")
	skipXattrFlag(cmd, &c.SkipXattrs)
	cmd.Flags().BoolVarP(&printer.Quiet, "quiet", "q", false, "do not show progress")
	cmd.Flags().BoolVar(&printer.JSON, "json", false, "print a line of JSON for each failure, and one for the totals")
	exclusive(cmd, "--dry-run copies nothing that could be verified", "dry-run", "verify")
	return cmd
}

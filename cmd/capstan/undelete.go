package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/history"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func localTime(t time.Time) string { return t.Local().Format(time.DateTime) }

func snapVersionsCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "versions PATH", Short: "List the earlier versions of a file or directory", Args: cobra.ExactArgs(1),
		Long: `It searches the snapshots of all directories above PATH in the mount, and lists each version once, oldest
first, with the newest snapshot that has it. PATH need not exist any more. It needs no key.`}
	return snapVerb(cmd, versionTable, func(ctx context.Context, args []string) ([]history.Version, error) {
		list, err := history.Versions(ctx, args[0])
		if err == nil && len(list) == 0 {
			err = partialError{fmt.Errorf("no snapshot that you may read has %q", args[0])}
		}
		return list, err
	})
}

func versionTable(b *strings.Builder, list []history.Version) {
	if len(list) > 0 {
		b.WriteString("MODIFIED\tSIZE\tSNAPSHOT TAKEN\tPATH\n")
	}
	for _, v := range list {
		if v.Current {
			v.Path += " (as now)"
		}
		printable.Writef(b, "%s\t%s\t%s\t%s\n", localTime(v.Modified), report.Size(v.Bytes), localTime(v.Taken), v.Path)
	}
}

func undeleteCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "undelete PATH...", Short: "Bring back deleted files from a snapshot", Args: cobra.MinimumNArgs(1),
		Long: `Brings back PATH or, if it is a directory that exists, what it lacks. It uses the newest snapshot that has
PATH, of any directory above it. It replaces nothing, skips what was only renamed, and needs no key.
A time is an age (2d), a time of day (09:30), or a date (2026-03-01, "2026-03-01 09:30").`}
	u := &history.Undelete{OnFailure: sayFailure(cmd), OnGatewayLeftOut: sayGatewayLeftOut(cmd)}
	at := cmd.Flags().String("at", "", "use the last snapshot that was taken up to this `time`")
	cmd.Flags().StringVar(&u.To, "to", "", "put the copy into this `directory`, even if PATH exists")
	cmd.Flags().BoolVarP(&u.DryRun, "dry-run", "n", false, "only list what is missing")
	cmd.Flags().IntVarP(&u.Jobs, "jobs", "j", 32, "files to copy at a time")
	asJSON := cmd.Flags().Bool("json", false, "print a line of JSON for each entry, and one for the totals")
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if u.Jobs < 1 || u.Jobs > treecopy.MaxJobs {
			return fmt.Errorf("--jobs is %d, and must be from 1 to %d", u.Jobs, treecopy.MaxJobs)
		}
		if cmd.Flags().Changed("at") {
			if u.At, err = inspect.ParseTime(*at, time.Now()); err != nil {
				return fmt.Errorf("--at: %w", err)
			}
		}
		defer surviveLostOutput(cmd)()
		printer := &undeletePrinter{out: cmd.OutOrStdout(), asJSON: *asJSON}
		u.OnItem = printer.item
		for _, path := range args {
			result, failure := u.Run(cmd.Context(), path)
			if failure == nil || result.Restored+result.Renamed+result.Failures > 0 {
				printer.totals(result, u.DryRun)
			}
			err = errors.Join(err, failure)
			if cmd.Context().Err() != nil {
				return errors.Join(err, cmd.Context().Err())
			}
		}
		return errors.Join(err, printer.err)
	}
	return cmd
}

type undeletePrinter struct {
	out    io.Writer
	asJSON bool
	err    error // the first
}

func (p *undeletePrinter) item(item history.Item) {
	if p.err != nil {
		return
	}
	if p.asJSON {
		p.err = writeJSONLine(p.out, item)
		return
	}
	if item.Directory {
		item.Path += "/"
	}
	_, p.err = printable.Fprintf(p.out, "%-8s  %s\n", string(item.Outcome), item.Path)
}

func (p *undeletePrinter) totals(r history.Result, dryRun bool) {
	if p.err != nil {
		return
	}
	if p.asJSON {
		p.err = writeJSONLine(p.out, r)
		return
	}
	var b strings.Builder
	printable.Writef(&b, "compared with %s, taken %s: ", r.From, localTime(r.Taken))
	switch {
	case r.Restored+r.Failures == 0:
		b.WriteString("nothing was deleted since; --at chooses an earlier snapshot")
	case dryRun:
		printable.Writef(&b, "%d would be restored", r.Restored)
	default:
		printable.Writef(&b, "%d restored (%s)", r.Restored, report.Size(r.Bytes))
	}
	if r.LinksNotKept > 0 {
		printable.Writef(&b, "\n%d files had further hard links, and are separate copies now", r.LinksNotKept)
	}
	if r.Fuller.Path != "" {
		printable.Writef(&b, "\nthe older %s has more entries: to add those, repeat this with --at '%s'", r.Fuller.Path, localTime(r.Fuller.Taken))
	}
	_, p.err = fmt.Fprintln(p.out, b.String())
}

package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/jobfile"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/snapsync"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func mirrorCmd() *cobra.Command {
	var m snapsync.Mirror
	cmd := &cobra.Command{Use: "mirror SRC DST", Short: "Keep a directory of a second cluster up to date", Args: cobra.ExactArgs(2),
		Long: `SRC and DST are directories in mounts, and DST is new or empty at first. Each round copies what has
changed since the last one, and ends with a snapshot of DST that equals one of SRC. Other changes to DST
are undone, and kept in a snapshot. A round that cannot copy something names it, finishes, and fails.
After a crash, run it again. With --every, it ends only if the first round does not finish.
Once DST is promoted, this refuses to run, and the same command with DST first brings the work back.`}
	cmd.AddCommand(mirrorPromoteCmd())
	copierFlags(cmd, &m.Copier)
	skipXattrFlag(cmd, &m.SkipXattrs)
	cmd.Flags().IntVar(&m.Keep, "keep", 2, "snapshots to retain at DST, which remembers the number")
	cmd.Flags().BoolVar(&m.Snapshots, "snapshots", false, "also copy the snapshots of SRC itself, and delete those copies with them")
	cmd.Flags().BoolVar(&m.Overwrite, "overwrite", false, "accept a DST that is promoted or has other data, which stays in a snapshot")
	every := cmd.Flags().Duration("every", 0, "keep running, and begin a round at this interval")
	out := mirrorPrinter{cmd: cmd}
	cmd.Flags().BoolVar(&out.statusOnly, "status", false, "only print the lag and what DST lacks, which does not need SRC to be up")
	cmd.Flags().BoolVar(&out.asJSON, "json", false, "print a line of JSON for each round")
	exclusive(cmd, "--status only prints the state", "status", "every")
	exclusive(cmd, "a service would overwrite DST again at each start", "overwrite", "every")
	job := addJobFlag(cmd, jobfile.Spec{Verb: "mirror", Args: []string{"SOURCE", "TARGET"}, Local: true,
		Flags: []jobfile.Flag{{Setting: "EVERY", Name: "every", Default: "5m"}}})
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		if job.given() {
			if out.statusOnly || m.Overwrite {
				job.leftOut = "every"
			}
			if args, err = job.load(); err != nil {
				return err
			}
		}
		m.Source, m.Target = args[0], args[1]
		m.KeepIsDefault = !cmd.Flags().Changed("keep")
		m.OnLowerKeep = func(old int) {
			warnf(cmd, "%s has kept %d rounds; this one deletes all but the last %d", m.Target, old, m.Keep)
		}
		switch {
		case m.Keep < 1 || m.Keep > snapsync.MaxKeep:
			return fmt.Errorf("--keep %d: give 1 to %d", m.Keep, snapsync.MaxKeep)
		case *every < 0:
			return errors.New("--every is negative")
		case out.statusOnly:
			return out.show(m.Status())
		case *every == 0:
			status, err := m.Round(cmd.Context())
			switch {
			case err != nil:
			case status.OwnersNotKept+status.LinksNotKept > 0:
				err = errors.New("the target lacks some owners or hard links")
			case status.SettingsHidden:
				err = errors.New("the target may lack quotas, layouts or schedules")
			}
			return out.show(status, err)
		}
		return mirrorForever(cmd.Context(), &m, *every, out)
	}
	return cmd
}

func mirrorForever(ctx context.Context, m *snapsync.Mirror, every time.Duration, out mirrorPrinter) error {
	ticks := time.Tick(every)
	for first := true; ; first = false {
		switch err := out.show(m.Round(ctx)); {
		case first && err != nil && !errors.Is(err, snapsync.ErrIncomplete):
			return err
		case err != nil && ctx.Err() == nil:
			out.cmd.PrintErrln("capstan: this round failed:", printable.Escape(err.Error()))
		}
		select {
		case <-ctx.Done():
			return nil
		case <-ticks:
		}
	}
}

type mirrorPrinter struct {
	cmd                *cobra.Command
	statusOnly, asJSON bool
}

// show passes the error on.
func (p mirrorPrinter) show(s snapsync.Status, failure error) error {
	var warnings, text strings.Builder
	if !p.asJSON || s.Snapshot == "" {
		describeLosses(&warnings, "capstan: ", s)
		p.cmd.PrintErr(warnings.String())
	}
	if s.Snapshot == "" {
		return failure
	}
	if p.asJSON {
		line, err := json.Marshal(s)
		_, writeErr := fmt.Fprintf(p.cmd.OutOrStdout(), "%s\n", printable.JSON(line))
		return errors.Join(failure, err, writeErr)
	}
	printable.Writef(&text, "%s: lag %.1f s", s.Snapshot, s.LagSeconds)
	if !p.statusOnly {
		printable.Writef(&text, ", %d changes, %s written", s.Changes, report.Size(s.Bytes))
	}
	if s.Carried > 0 {
		printable.Writef(&text, ", %d snapshots copied", s.Carried)
	}
	if s.Promoted {
		text.WriteString(", promoted")
	}
	text.WriteString("\n")
	describeLacks(&text, s)
	_, err := fmt.Fprint(p.cmd.OutOrStdout(), text.String())
	return errors.Join(failure, err)
}

func describeLacks(b *strings.Builder, s snapsync.Status) {
	for _, path := range s.Lacks {
		printable.Writef(b, "lacks %s\n", path)
	}
	for _, name := range s.LacksSnapshots {
		printable.Writef(b, "lacks the source's snapshot %s\n", name)
	}
}

func describeLosses(b *strings.Builder, prefix string, s snapsync.Status) {
	for _, path := range s.Deleted {
		printable.Writef(b, "%sdeleted %s of an interrupted round, because the target has too many snapshots of undone changes\n", prefix, path)
	}
	for _, path := range s.DeletedCopies {
		printable.Writef(b, "%sdeleted %s, because the source no longer has that snapshot\n", prefix, path)
	}
	for _, path := range s.KeptSchedules {
		printable.Writef(b, "%s%s keeps its own snapshot schedule, which differs from the source's: compare them with `capstan snap schedule`\n",
			prefix, path)
	}
	if s.UndoneChanges > 0 {
		printable.Writef(b, "%sundid %d changes in the target; they are kept in %s\n", prefix, s.UndoneChanges, s.UndoneIn)
	} else if s.UndoneIn != "" {
		printable.Writef(b, "%swhat the target held is kept in %s\n", prefix, s.UndoneIn)
	}
	for _, path := range s.UndoneDuringRound {
		printable.Writef(b, "%ssomebody has changed the target during the round; that is undone, and kept in %s\n", prefix, path)
	}
	for _, path := range s.OtherMounts {
		printable.Writef(b, "%sthe mirror leaves out the file system that is mounted at %s\n", prefix, path)
	}
	if s.UndoneBase != "" {
		printable.Writef(b, "%sto list them, compare %s with that snapshot\n", prefix, s.UndoneBase)
	}
	if s.SettingsHidden {
		printable.Writef(b, "%s%v\n", prefix, treecopy.ErrSettingsLeftOut)
	}
	if s.OwnersNotKept > 0 {
		printable.Writef(b, "%sthe owners of %d entries were not kept, which needs root\n", prefix, s.OwnersNotKept)
	}
	if s.LinksNotKept > 0 {
		printable.Writef(b, "%s%d hard links became copies because of a quota in the target\n", prefix, s.LinksNotKept)
	}
}

func mirrorPromoteCmd() *cobra.Command {
	var copier snapsync.Copier
	cmd := &cobra.Command{Use: "promote DST", Short: "Make the target of a mirror the live tree", Args: cobra.ExactArgs(1),
		Long: `DST returns to its last finished round, and its snapshot schedules begin. From then on the mirror refuses
to write to it. This does not need the source. Running it again undoes nothing.`}
	copierFlags(cmd, &copier)
	lines := func(b *strings.Builder, p snapsync.Promotion) {
		switch {
		case p.Already != "":
			printable.Writef(b, "%s was live already, as %s shows\n", p.Directory, p.Already)
		case p.Promoted:
			printable.Writef(b, "promoted %s: it has the source's state of %s\n", p.Directory, p.Taken.Format(time.RFC3339))
		}
		describeLosses(b, "", p.Status)
		describeLacks(b, p.Status)
		if p.Schedules > 0 {
			printable.Writef(b, "resumed %d snapshot schedules\n", p.Schedules)
		}
	}
	return snapVerb(cmd, lines, func(ctx context.Context, args []string) (snapsync.Promotion, error) {
		p, err := copier.Promote(ctx, args[0])
		return p, partly(err, p.Promoted || p.UndoneIn != "")
	})
}

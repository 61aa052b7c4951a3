package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/snapsync"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func snapCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "snap", Short: "Take, list, compare, restore, clone and schedule snapshots",
		Long: "Take a snapshot with mkdir DIR/.snap/NAME, and delete it with rmdir.\nPaths lie in a mount, unless --direct is given."}
	cmd.AddCommand(snapCreateCmd(), snapListCmd(), snapVersionsCmd(), snapUsageCmd(), snapDiffCmd(), snapRestoreCmd(), snapCloneCmd(),
		snapScheduleCmd(), snapSchedulesCmd(), snapProtectCmd(), snapRemoveTreeCmd())
	return cmd
}

// snapVerb completes cmd with --json and an action. text formats its result, with tabs between columns.
func snapVerb[T any](cmd *cobra.Command, text func(*strings.Builder, T), run func(context.Context, []string) (T, error)) *cobra.Command {
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		result, failure := run(cmd.Context(), args)
		if _, partial := errors.AsType[partialError](failure); failure != nil && !partial {
			return failure
		} else if *asJSON {
			return errors.Join(failure, printJSON(cmd, result))
		}
		var b strings.Builder
		text(&b, result)
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		_, err := io.WriteString(w, b.String())
		return errors.Join(failure, err, w.Flush())
	}
	return cmd
}

// partialError makes a verb print its result although it fails.
type partialError struct{ error }

func partly(err error, hasResult bool) error {
	if err != nil && hasResult {
		return partialError{err}
	}
	return err
}

// withSession runs f as a client of the cluster.
func withSession(ctx context.Context, flags *confFlags, f func(*vfs.Session) error) error {
	env, err := flags.tool()
	if err != nil {
		return err
	}
	dialing, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	s, err := vfs.Connect(dialing, env, "snap", "")
	if err != nil {
		return err
	}
	err = f(s)
	closing, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute)
	defer cancel()
	return errors.Join(err, s.Close(closing))
}

func snapCreateCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "create NAME DIR...", Short: "Snapshot one or more directories at one instant", Args: cobra.MinimumNArgs(2),
		Long: `Each directory gets the snapshot DIR/.snap/NAME, or else none does. They must lie in one mount, and
be yours unless you are root. Afterwards each is an ordinary snapshot, which rmdir deletes.`}
	lines := func(b *strings.Builder, list []snapsync.Snapshot) {
		for _, s := range list {
			printable.Writef(b, "created %s\n", s.Path)
		}
	}
	return snapVerb(cmd, lines, func(_ context.Context, args []string) ([]snapsync.Snapshot, error) {
		return snapsync.Create(args[0], args[1:])
	})
}

func snapDiffCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "diff SNAPSHOT_PATH [PATH]", Short: "List the changes since a snapshot, or between two", Args: cobra.RangeArgs(1, 2),
		Long: `PATH is the same directory in another snapshot of the same root, or by default in the live tree. The
JSON form also has the byte ranges in which a file may have changed. A long list comes in parts, each
sorted by path.`}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 1 {
			live, err := snapsync.LivePath(args[0])
			if err != nil {
				return err
			}
			args = append(args, live)
		}
		out := newChangePrinter(cmd.OutOrStdout(), *asJSON)
		return out.end(snapdiff.Paths(cmd.Context(), args[0], args[1], snapdiff.Options{}, func(batch []snapdiff.Change) error {
			for _, change := range batch {
				out.print(change)
			}
			return out.err
		}))
	}
	return cmd
}

func copierFlags(cmd *cobra.Command, c *snapsync.Copier) {
	cmd.Flags().IntVarP(&c.Jobs, "jobs", "j", 32, "files to copy at a time")
	c.OnFailure = sayFailure(cmd)
	c.OnGatewayLeftOut = sayGatewayLeftOut(cmd)
}

func sayGatewayLeftOut(cmd *cobra.Command) func(path string) {
	return func(path string) {
		warnf(cmd, "%s is not restored, since it may hold the revoked keys of an S3 gateway; to get it back, copy it from the snapshot", path)
	}
}

func skipXattrFlag(cmd *cobra.Command, patterns *[]string) {
	cmd.Flags().StringSliceVar(patterns, "skip-xattr", nil, "do not copy xattrs that match these `patterns`")
}

func snapRestoreCmd() *cobra.Command {
	var copier snapsync.Copier
	var options snapsync.RestoreOptions
	cmd := &cobra.Command{Use: "restore SNAPSHOT_PATH", Short: "Roll a directory back to a snapshot", Args: cobra.ExactArgs(1),
		Long: `SNAPSHOT_PATH is DIR/.snap/NAME or a directory below it. The present state is first saved in a
snapshot named before-restore-TIME: of DIR or, if that is not yours, of the directory itself.
Stop the directory's writers first. If it is interrupted, run it again.`}
	copierFlags(cmd, &copier)
	skipXattrFlag(cmd, &copier.SkipXattrs)
	cmd.Flags().BoolVar(&options.NoBackup, "no-backup", false, "lose the present state, which makes room on a full cluster or at a quota")
	dryRun := cmd.Flags().BoolP("dry-run", "n", false, "only list the changes, as snap diff does")
	var lacksName bool // as typed, before --direct rewrites the path
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		lacksName = strings.HasSuffix(args[0], "/") || strings.Contains(args[0], "//") || filepath.Base(args[0]) == "."
		if names := nofollow.Names(args[0]); len(names) > 0 && names[len(names)-1] == ".." { // as from a loop over `ls -a`
			return fmt.Errorf(`%q ends with "..": give the directory by its name`, args[0])
		}
		return nil
	}
	snapVerb(cmd, describeRestore, func(ctx context.Context, args []string) (snapsync.Restored, error) {
		if lacksName { // as in /home/.snap/monday/$UNSET or /home/$UNSET/.snap/monday
			if err := warnOfWideRestore(cmd, args[0]); err != nil {
				return snapsync.Restored{}, err
			}
		}
		return copier.Restore(ctx, args[0], options)
	})
	restore := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if !*dryRun {
			return restore(cmd, args)
		}
		asJSON, err := cmd.Flags().GetBool("json")
		if err != nil {
			return err
		}
		out := newChangePrinter(cmd.OutOrStdout(), asJSON)
		options.DryRun = out.print
		_, err = copier.Restore(cmd.Context(), args[0], options)
		return out.end(err)
	}
	return cmd
}

// warnOfWideRestore warns if the snapshot or the live directory holds directories of several owners.
func warnOfWideRestore(cmd *cobra.Command, path string) error {
	live, err := snapsync.LivePath(path)
	if err != nil || !holdsSeveralOwners(path) && !holdsSeveralOwners(live) {
		return err
	}
	harm := "the path ends in a slash or a dot, and this rolls back the directories of several users or groups"
	return warnAndPause(cmd, harm, "end the path with the directory's name")
}

func describeRestore(b *strings.Builder, r snapsync.Restored) {
	printable.Writef(b, "restored %s: %d changes, %s written\n", r.Directory, r.Changes, report.Size(r.Bytes))
	if r.Discarded > 0 {
		printable.Writef(b, "%d newer files were deleted or cut first, to make room\n", r.Discarded)
	}
	if r.Before != "" {
		printable.Writef(b, "its former state is in %s\n", r.Before)
	} else {
		b.WriteString("its former state was not kept\n")
	}
	if r.ChangedQuotas > 0 {
		printable.Writef(b, "%d directories had other limits, and have their quotas of the snapshot again\n", r.ChangedQuotas)
	}
	if r.RemovedLayouts > 0 {
		printable.Writef(b, "%d directories have lost a layout that the snapshot lacks, so new files may go to another pool\n", r.RemovedLayouts)
	}
	if r.KeptQuota {
		b.WriteString("the directory keeps its present quota, which is not the one in the snapshot\n")
	}
	for _, name := range r.KeptVolumes {
		printable.Writef(b, "the volume %s stays, although the snapshot lacks it or has an earlier one of that name: `capstan volume rm` removes it\n", name)
	}
	if r.Promoted {
		b.WriteString("it is now a live tree, to which its mirror refuses to write\n")
	}
}

func snapCloneCmd() *cobra.Command {
	var flags confFlags
	cmd := &cobra.Command{Use: "clone SNAPSHOT_PATH NEW_DIR", Short: "Make a writable tree that shares a snapshot's data", Args: cobra.ExactArgs(2),
		Long: `SNAPSHOT_PATH is DIR/.snap/NAME or a directory below it. NEW_DIR appears when the clone is whole.
This needs a configuration whose key reaches both paths and may take snapshots.`}
	flags.add(cmd)
	line := func(b *strings.Builder, t snapclone.Totals) {
		printable.Writef(b, "cloned %d files and %d directories: %s shared, %s copied\n", t.Files, t.Dirs, report.Size(t.SharedBytes), report.Size(t.CopiedBytes))
	}
	return snapVerb(cmd, line, func(ctx context.Context, args []string) (totals snapclone.Totals, err error) {
		err = withSession(ctx, &flags, func(s *vfs.Session) (err error) {
			totals, err = snapsync.Clone(ctx, s, args[0], args[1])
			return err
		})
		return totals, partly(err, errors.Is(err, snapsync.ErrLeftOut))
	})
}

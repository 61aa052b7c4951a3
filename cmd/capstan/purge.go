package main

import (
	"cmp"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"strconv"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/direct"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/jobfile"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/base/units"
)

const maxPurgeJobs = 1024

func purgeCmd() *cobra.Command {
	var f confFlags
	var purge scratch.Purge
	var printer scratch.Printer
	var unused, on, lists string
	var patterns, patternFiles []string
	var isDirect bool
	timer := &nightly{conf: &f, noun: "purge", settings: []jobfile.Flag{{Setting: "UNUSED", Name: "unused"}},
		changes: func() bool { return purge.Apply }}
	cmd := &cobra.Command{Use: "purge PATH", Short: "List or delete the files that nobody has used lately",
		Long: `Lists the files and symbolic links below PATH whose access, modification and change times are all
older than --unused, by the cluster's clock. With --apply it deletes them. Files that are open on any
host or are used meanwhile stay, and so do directories without --empty-dirs. Each line has the outcome,
last use, owner, size and path. The cut-off date and progress go to standard error.
With --job it takes no PATH, and without --apply shows what the timer of that name would delete now.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			age, err := units.DurationWithUnit(unused)
			switch {
			case unused == "":
				return errors.New("say for how long a file must be unused, as in --unused 30d")
			case err != nil:
				return fmt.Errorf("--unused: %w", err)
			case age <= 0:
				return fmt.Errorf("--unused is %s, and must be positive", unused)
			case units.MayBeMonths(unused) && timer.runsRarely(cmd):
				return fmt.Errorf("--unused %s means minutes, and the purge runs only every %s: write %.0fd for months, or %.0fs",
					unused, units.Interval(timer.every), 30*age.Minutes(), age.Seconds())
			case purge.Jobs < 1 || purge.Jobs > maxPurgeJobs:
				return fmt.Errorf("--jobs is %d, and must be from 1 to %d", purge.Jobs, maxPurgeJobs)
			}
			if cmd.Flags().Changed("on") {
				if printer.On, err = purgeDay(on, time.Now()); err != nil {
					return fmt.Errorf("--on: %w", err)
				}
			}
			var tree scratch.Tree
			if tree, purge.Exclude, err = treeAt(args[0], isDirect, scratch.OnMount, patterns, patternFiles); err != nil {
				return err
			}
			if n, m := timer.job.byHand["exclude"], timer.job.byHand["exclude-from"]; n+m > 0 {
				ofTimer, err := scratch.DirectExclusions(args[0], patterns[n:], patternFiles[m:])
				if err != nil {
					return err
				}
				printer.Announced = &ofTimer
			}
			if purge.Apply && !timer.job.given() {
				if err := warnOfWidePurge(cmd, args[0], isDirect); err != nil {
					return err
				}
			}
			env, err := f.tool()
			if err != nil {
				return err
			}
			if cmd.Flags().Changed("by-owner") {
				if printer.Lists, err = scratch.NewOwnerLists(lists); err != nil {
					return fmt.Errorf("--by-owner: %w", err)
				}
			}
			printer.Out, printer.Progress = cmd.OutOrStdout(), cmd.PrintErrln
			printer.Record = timer.record
			printer.Spill = cmd.ErrOrStderr()
			if printer.MayBeMonths = units.MayBeMonths(unused); printer.MayBeMonths {
				warnf(cmd, "--unused %s means minutes, and not months", unused)
			}
			defer surviveLostOutput(cmd)()
			return printer.Run(cmd.Context(), env, &purge, tree, age)
		}}
	f.add(cmd)
	cmd.Flags().StringVar(&unused, "unused", "", "`duration` without use, such as 30d (required)")
	cmd.Flags().BoolVar(&purge.Apply, "apply", false, "delete the files")
	cmd.Flags().StringArrayVar(&patterns, "exclude", nil, "keep the entries that match this `pattern`, as for copy")
	cmd.Flags().StringArrayVar(&patternFiles, "exclude-from", nil, "read such patterns from this `file`")
	cmd.Flags().BoolVar(&purge.IncludeVolumes, "include-ro-volumes", false, "also purge directories that are adopted with --ro")
	cmd.Flags().BoolVar(&purge.EmptyDirs, "empty-dirs", false, "also delete old directories that are or become empty")
	cmd.Flags().StringVar(&on, "on", "", "list what it will delete at this `time`: a date, or a wait such as 7d")
	cmd.Flags().StringVar(&lists, "by-owner", "", "write a list for each owner into this new `directory`")
	exclusive(cmd, "--on only lists", "on", "apply")
	cmd.Flags().BoolVar(&isDirect, "direct", false, directHelp)
	cmd.Flags().IntVarP(&purge.Jobs, "jobs", "j", 128, "requests in flight")
	cmd.Flags().BoolVarP(&printer.Quiet, "quiet", "q", false, "do not list the files")
	cmd.Flags().BoolVar(&printer.JSON, "json", false, "print a line of JSON for each file, and one for the totals")
	return timer.addTo(cmd)
}

// warnOfWidePurge is for a path that may lack its last name, as after /home/$UNSET.
func warnOfWidePurge(cmd *cobra.Command, path string, isDirect bool) error {
	if !strings.HasSuffix(path, "/") || !isDirect && !holdsSeveralOwners(path) {
		return nil
	}
	return warnAndPause(cmd, fmt.Sprintf("the path ends in a slash, and this purges all of %q", path), "end the path with a name or a dot")
}

// treeAt reads the path and the exclusions of a purge or a migration.
func treeAt(path string, isDirect bool, onMount func(string) (scratch.Tree, error),
	patterns, files []string) (tree scratch.Tree, e scratch.Exemptions, err error) {
	if isDirect {
		e, err = scratch.DirectExclusions(path, patterns, files)
		return scratch.Tree{Path: path}, e, cmp.Or(err, direct.CheckPath(path))
	}
	if e, err = scratch.Exclusions(path, patterns, files); err != nil {
		return tree, e, err
	}
	tree, err = onMount(path)
	return tree, e, err
}

// purgeDay takes a date for its end, so that the list holds whenever the purge runs on that day.
func purgeDay(text string, now time.Time) (time.Time, error) {
	if wait, err := units.DurationWithUnit(text); err == nil && wait >= 0 {
		return now.Add(wait), nil
	}
	t, err := inspect.ParseTime(text, now)
	if !strings.Contains(text, ":") {
		t = t.AddDate(0, 0, 1)
	}
	_, notNumber := strconv.ParseFloat(text, 64)
	if err != nil || t.Before(now) || notNumber == nil && len(text) != len("YYYYMMDD") {
		return t, fmt.Errorf("%q is no day to come: write a date like %s, or 7d", text, now.AddDate(0, 0, 7).Format(time.DateOnly))
	}
	return t, nil
}

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/jobfile"
	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/base/units"
)

type migrateFlags struct {
	conf                   confFlags
	migration              scratch.Migration
	printer                scratch.Printer
	unused, minSize, rate  string
	patterns, patternFiles []string
	direct                 bool
}

func migrateCmd() *cobra.Command {
	f := &migrateFlags{}
	cmd := &cobra.Command{Use: "migrate PATH", Short: "Move the data of files to another pool", RunE: f.run,
		Long: `Moves the data of the file PATH, or of all files below it, to the pool. Names, inode numbers, links,
times and snapshots stay. A file that is open on any host or changes meanwhile is skipped and counted. The
old copy is removed only after the new one was read back. Run the command again to continue. It changes no
directory's layout, so new files go where they went before.`}
	f.conf.add(cmd)
	m := &f.migration
	cmd.Flags().StringVar(&m.Pool, "pool", "", "`name` of the data pool to move to (required)")
	cmd.Flags().StringVar(&m.From, "from", "", "only files that are in the pool with this `name`")
	cmd.Flags().StringVar(&f.unused, "unused", "", "only files that nobody has used for this `duration`, such as 30d")
	cmd.Flags().StringVar(&f.minSize, "min-size", "", "only files of at least this `size`")
	cmd.Flags().StringArrayVar(&f.patterns, "exclude", nil, "leave the entries that match this `pattern`, as for copy")
	cmd.Flags().StringArrayVar(&f.patternFiles, "exclude-from", nil, "read such patterns from this `file`")
	cmd.Flags().BoolVar(&m.IncludeVolumes, "include-ro-volumes", false, "with --unused, also enter directories that are adopted with --ro")
	cmd.Flags().BoolVarP(&m.DryRun, "dry-run", "n", false, "only list what would move")
	cmd.Flags().StringVar(&f.rate, "rate", "", "copy at most this `size` per second, such as 200M")
	cmd.Flags().BoolVar(&f.direct, "direct", false, directHelp)
	cmd.Flags().IntVarP(&m.Jobs, "jobs", "j", 32, "files to move at a time")
	cmd.Flags().BoolVarP(&f.printer.Quiet, "quiet", "q", false, "do not list the files")
	cmd.Flags().BoolVar(&f.printer.JSON, "json", false, "print a line of JSON for each file, and one for the totals")
	timer := &nightly{conf: &f.conf, noun: "migration", prefix: purgelog.MigrationPrefix,
		settings: []jobfile.Flag{{Setting: "POOL", Name: "pool"}, {Setting: "UNUSED", Name: "unused", Optional: true}},
		changes:  func() bool { return !m.DryRun }}
	return timer.addTo(cmd)
}

// parse refuses an empty condition, which would move everything when a script's variable is unset.
func (f *migrateFlags) parse(cmd *cobra.Command) (age time.Duration, err error) {
	m := &f.migration
	switch {
	case m.Pool == "":
		return 0, errors.New("say where the files are to go, as in --pool disks; `capstan pool ls` lists the pools")
	case cmd.Flags().Changed("from") && m.From == "":
		return 0, errors.New("--from is empty")
	case m.Jobs < 1 || m.Jobs > maxPurgeJobs:
		return 0, fmt.Errorf("--jobs is %d, and must be from 1 to %d", m.Jobs, maxPurgeJobs)
	}
	if cmd.Flags().Changed("unused") {
		if age, err = units.DurationWithUnit(f.unused); err != nil {
			return 0, fmt.Errorf("--unused: %w", err)
		} else if age <= 0 {
			return 0, fmt.Errorf("--unused is %s, and must be positive", f.unused)
		}
	}
	if cmd.Flags().Changed("min-size") {
		if m.MinSize, err = units.Bytes(f.minSize); err != nil {
			return 0, fmt.Errorf("--min-size: %w", err)
		}
	}
	if cmd.Flags().Changed("rate") {
		warnOfBareSize(cmd, "--rate", f.rate)
		if m.Rate, err = units.Bytes(f.rate); err != nil {
			return 0, fmt.Errorf("--rate: %w", err)
		} else if m.Rate == 0 {
			return 0, errors.New("--rate is 0: leave it out for no limit")
		}
	}
	return age, nil
}

func (f *migrateFlags) run(cmd *cobra.Command, args []string) error {
	age, err := f.parse(cmd)
	if err != nil {
		return err
	}
	if units.MayBeMonths(f.unused) {
		warnf(cmd, "--unused %s means minutes, and not months", f.unused)
	}
	var tree scratch.Tree
	if tree, f.migration.Exclude, err = treeAt(args[0], f.direct, scratch.OnMountOrFile, f.patterns, f.patternFiles); err != nil {
		return err
	}
	env, err := f.conf.tool()
	if err != nil {
		return err
	}
	f.printer.Out = cmd.OutOrStdout()
	f.printer.Progress = cmd.PrintErrln
	defer surviveLostOutput(cmd)()
	return f.printer.Migrate(cmd.Context(), env, &f.migration, tree, age)
}

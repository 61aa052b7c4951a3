package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/capstanfs"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/direct"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/iobench"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

const maxBenchJobs = 256

type benchFlags struct {
	iobench.Bench
	library        capstanfs.Options
	jobs           int
	size           string
	direct, asJSON bool
}

func benchCmd() *cobra.Command {
	var f benchFlags
	cmd := &cobra.Command{Use: "bench DIR", Short: "Measure bandwidth and metadata rates", Args: cobra.ExactArgs(1),
		Long: `Runs easy and hard phases like those of IO500 in a new directory below DIR, verifies what it reads,
and removes the directory. DIR may be on any file system. With --direct it is a path in the cluster's
file system, and each job is a client of its own. Progress goes to standard error.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := f.check(); err != nil {
				return err
			}
			return f.run(cmd, args[0])
		}}
	cmd.Flags().StringVar(&f.library.Conf, "conf", "", confHelp)
	cmd.Flags().BoolVar(&f.direct, "direct", false, "connect to the cluster instead of using a mount")
	cmd.Flags().BoolVar(&f.library.LazyIO, "lazyio", false, "with --direct, buffer writes to the shared file")
	cmd.Flags().IntVarP(&f.jobs, "jobs", "j", 4, "jobs that work at a time")
	cmd.Flags().DurationVar(&f.Time, "time", 5*time.Second, "stop each writing phase after this time")
	cmd.Flags().StringVar(&f.size, "size", "256MiB", "largest `size` that a job writes in an ior phase")
	cmd.Flags().Int64Var(&f.Files, "files", 10000, "most files that a job creates in an mdtest phase")
	cmd.Flags().BoolVar(&f.asJSON, "json", false, "print JSON")
	return cmd
}

func (f *benchFlags) check() error {
	size, err := units.Bytes(f.size)
	f.Bytes = int64(size)
	switch {
	case err != nil:
		return fmt.Errorf("--size: %w", err)
	case size == 0 || size > wire.MaxFileBytes:
		return fmt.Errorf("--size is %s, and must be from 1 byte to 16 TiB", f.size)
	case f.jobs < 1 || f.jobs > maxBenchJobs:
		return fmt.Errorf("--jobs is %d, and must be from 1 to %d", f.jobs, maxBenchJobs)
	case f.Files < 1 || f.Time <= 0:
		return errors.New("--files and --time must be positive")
	case !f.direct && (f.library.LazyIO || f.library.Conf != ""):
		return errors.New("--conf and --lazyio need --direct; a mount has its own options")
	}
	return nil
}

func (f *benchFlags) run(cmd *cobra.Command, dir string) (err error) {
	out := cmd.OutOrStdout()
	if f.asJSON {
		out = cmd.ErrOrStderr()
	}
	f.OnProgress = func(r iobench.Result) { cmd.PrintErrln(r, "so far") }
	f.OnAbort = func(dir string) { cmd.PrintErrln("removing", printable.Escape(dir)) }
	f.OnResult = func(r iobench.Result) error {
		_, err := fmt.Fprintln(out, r)
		return err
	}
	defer surviveLostOutput(cmd)()
	var report iobench.Report
	f.library.Log = cmd.ErrOrStderr()
	if f.direct {
		if err := direct.CheckPath(dir); err != nil {
			return err
		}
		report, err = f.RunDirect(cmd.Context(), f.library, f.jobs, dir)
	} else {
		f.Clients = slices.Repeat([]iobench.FS{iobench.Local{}}, f.jobs)
		report, err = f.Run(cmd.Context(), dir)
	}
	switch {
	case err != nil:
	case f.asJSON:
		err = printJSON(cmd, report)
	default:
		_, err = fmt.Fprintf(out, "score: %.1f %s, %.1f %s\n", report.Bandwidth, iobench.Bandwidth, report.Metadata, iobench.Metadata)
	}
	return err
}

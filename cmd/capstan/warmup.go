package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/warmup"
)

const maxWarmupJobs = 256

type warmupResult struct {
	warmup.Totals
	Seconds float64     `json:"seconds"`
	Disk    warmup.Disk `json:"disk_cache"`
}

func (r warmupResult) String() string {
	return fmt.Sprintf("%d files in %d directories, %s in %.1f s (%s/s)", r.Files, r.Dirs,
		report.Size(r.Bytes), r.Seconds, report.Size(uint64(float64(r.Bytes)/r.Seconds)))
}

// whereStored has a line for each place that has some of the data.
func (r warmupResult) whereStored() (text string) {
	line := func(bytes uint64, where string) {
		if bytes > 0 {
			text += fmt.Sprintf("%s %s\n", report.Size(bytes), where)
		}
	}
	line(r.Disk.Stored, "stored in the disk cache")
	line(r.Disk.Missing, "missing from the disk cache")
	line(r.Disk.Inline, "only in memory: these small files keep their data in their inodes")
	line(r.Disk.NoCache, "only in memory, as far as it has room: the mount has no cache_dir")
	line(r.Disk.Unknown, "not checked: a mount older than version 0.4.0 cannot tell what it has stored")
	return text
}

// shortfall is nil if everything was read, and every disk cache has its part.
func (r warmupResult) shortfall() error {
	var unread, unstored error
	if r.Errors > 0 {
		unread = fmt.Errorf("%d files or directories could not be read", r.Errors)
	}
	if d := r.Disk; d.Missing > 0 {
		unstored = fmt.Errorf("the disk cache has only %d %% of the data: the rest does not fit, is being written, "+
			"or met a slow or failing disk; check cache_size and the mount's log, and run warmup again", 100*d.Stored/(d.Stored+d.Missing))
	}
	return errors.Join(unread, unstored)
}

func warmupCmd() *cobra.Command {
	var walk warmup.Walk
	var asJSON bool
	cmd := &cobra.Command{Use: "warmup PATH...", Short: "Read files into this host's cache", Args: cobra.MinimumNArgs(1),
		Long: `Reads files and directory trees of a mount, so that a job finds them in memory or in the mount's
cache_dir. They stay cached until they change or the room is needed. Progress goes to standard error.

At the end it checks what cache_dir has, and exits with 1 if data is missing there.`,
		RunE: func(cmd *cobra.Command, paths []string) error {
			if walk.Jobs < 1 || walk.Jobs > maxWarmupJobs {
				return fmt.Errorf("--jobs is %d, and must be from 1 to %d", walk.Jobs, maxWarmupJobs)
			}
			for _, path := range paths {
				resolved, err := filepath.EvalSymlinks(path)
				if err == nil {
					_, err = localmount.Containing(resolved)
				}
				if err != nil {
					return err
				}
			}
			result, err := runWarmup(cmd.Context(), &walk, paths, cmd.PrintErrln)
			switch {
			case err != nil:
				return fmt.Errorf("stopped after %v: %w", result, err)
			case asJSON:
				err = printJSON(cmd, result)
			default:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "warmed up %v\n%s", result, result.whereStored())
			}
			return cmp.Or(err, result.shortfall())
		}}
	cmd.Flags().IntVarP(&walk.Jobs, "jobs", "j", 8, "files to read at a time")
	cmd.Flags().BoolVar(&walk.MetadataOnly, "metadata", false, "read only directories and attributes")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// runWarmup reports errors at once, and progress every two seconds.
func runWarmup(ctx context.Context, walk *warmup.Walk, paths []string, progress func(...any)) (warmupResult, error) {
	start, tick, failed, done := time.Now(), time.Tick(2*time.Second), make(chan error), make(chan error)
	result := func() warmupResult { return warmupResult{walk.Totals(), time.Since(start).Seconds(), walk.Disk()} }
	walk.OnError = func(err error) { failed <- err }
	go func() { done <- walk.Run(ctx, paths) }()
	for {
		select {
		case <-tick:
			progress(result())
		case err := <-failed:
			progress(printable.Escape(err.Error()))
		case err := <-done:
			return result(), err
		}
	}
}

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/jobfile"
	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/scratch"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

// nightly lets a timer start a command, which then reports to capstan health.
type nightly struct {
	conf     *confFlags
	noun     string // what it calls a run
	prefix   string // precedes the names of its records
	settings []jobfile.Flag
	// changes reports whether the command line asks for more than a preview.
	changes func() bool

	job            *jobFlag
	record, forget string
	every          time.Duration
}

func (n *nightly) addTo(cmd *cobra.Command) *cobra.Command {
	cmd.Flags().StringVar(&n.record, "record", "", "let health warn if the "+n.noun+" of this `name` fails, or stops running")
	cmd.Flags().DurationVar(&n.every, "record-every", 0, "how often that "+n.noun+" is meant to run (default 1d)")
	cmd.Flags().StringVar(&n.forget, "forget", "", "only remove the record of this `name`; takes no PATH")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("forget") {
			return cobra.NoArgs(cmd, args)
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	every := jobfile.Flag{Setting: "EVERY", Name: "record-every", Default: "1d"}
	n.job = addJobFlag(cmd, jobfile.Spec{Verb: cmd.Name(), Args: []string{"DIR"}, Flags: append(n.settings, every)})
	exclusive(cmd, "--forget only removes a record", "forget", "record")
	exclusive(cmd, "--forget only removes a record", "forget", "job")
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("forget") {
			return n.forgetRecord(cmd)
		}
		args, unusable := n.prepare(cmd, args)
		start := func() error {
			if unusable != nil {
				return unusable
			}
			return run(cmd, args)
		}
		if !cmd.Flags().Changed("record") {
			return start()
		}
		if unusable == nil && !n.changes() {
			warnf(cmd, "a preview is not recorded as a run of the %s %q", n.noun, n.record)
			return start()
		}
		if err := purgelog.CheckName(n.record); err != nil {
			return fmt.Errorf("--record: %w", err)
		}
		return n.recordRun(cmd.Context(), strings.Join(args, " "), start)
	}
	return cmd
}

// prepare returns the arguments, and why the run must fail. A job has its record by then, so that health
// also reports a mistake in its file.
func (n *nightly) prepare(cmd *cobra.Command, args []string) (_ []string, err error) {
	flags := cmd.Flags()
	if n.job.given() {
		isRun := n.changes()
		if isRun {
			err = flags.Set("record", n.job.name())
		}
		err = errors.Join(err, flags.Set("direct", "true"))
		loaded, loadErr := n.job.load()
		args = loaded
		if len(args) == 1 && filepath.IsLocal(args[0]) && !strings.HasPrefix(args[0], ".") {
			args[0] = "/" + args[0] // as for the timer, wherever a preview is typed
		}
		err = cmp.Or(err, loadErr)
		if nameErr := purgelog.CheckName(n.job.name()); nameErr != nil && !isRun {
			warnf(cmd, "the timer cannot run under this name: %v", nameErr)
		}
		if err == nil && isRun && !n.changes() {
			err = fmt.Errorf("%s makes every run a preview: disable the timer instead", jobfile.Options)
		}
	}
	switch {
	case err != nil || !flags.Changed("record-every"):
	case !flags.Changed("record") && !n.job.given():
		err = errors.New("--record-every needs --record NAME")
	case n.every < time.Minute:
		err = errors.New("--record-every, or EVERY in the file of a job, must be at least 1m")
	}
	if n.every < time.Minute {
		n.every = 24 * time.Hour
	}
	return args, err
}

// runsRarely reports whether the command is that of a timer which runs at most once an hour.
func (n *nightly) runsRarely(cmd *cobra.Command) bool {
	return (n.job.given() || cmd.Flags().Changed("record")) && n.every >= time.Hour
}

func (n *nightly) forgetRecord(cmd *cobra.Command) error {
	err := withSession(cmd.Context(), n.conf, func(s *vfs.Session) error { return purgelog.Forget(s, n.prefix+n.forget) })
	if err != nil {
		return err
	}
	_, err = printable.Fprintf(cmd.OutOrStdout(), "health no longer watches the %s %q\n", n.noun, n.forget)
	return err
}

func (n *nightly) recordRun(ctx context.Context, path string, run func() error) error {
	name := n.prefix + n.record
	note := func(write func(context.Context, *vfs.Session) error) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // an interruption is recorded too
		defer cancel()
		if err := withSession(ctx, n.conf, func(s *vfs.Session) error { return write(ctx, s) }); err != nil {
			return fmt.Errorf("record the run: %w", err)
		}
		return nil
	}
	begin := func(ctx context.Context, s *vfs.Session) error { return purgelog.Begin(ctx, s, name, path, n.every) }
	// A purge is most needed when the file system is too full for its record, so it runs anyway.
	unrecorded := note(begin)
	failure := run()
	end := func(ctx context.Context, s *vfs.Session) error {
		if unrecorded != nil {
			if err := begin(ctx, s); err != nil {
				return err
			}
		}
		return purgelog.End(ctx, s, name, failure)
	}
	return errors.Join(failure, scratch.AwaitRoom(ctx, func() error { return note(end) }))
}

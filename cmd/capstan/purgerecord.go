package main

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/jobfile"
	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// spacePatience is how long the record of a finished run waits for the space that the run has freed.
const spacePatience = time.Minute

// withRecord lets a command that a timer starts report to capstan health. noun is what it calls a run, and
// prefix precedes the names of its records. setting is what the timer's file has only for this command.
func withRecord(cmd *cobra.Command, conf *confFlags, noun, prefix, setting string) *cobra.Command {
	checkJobFile(cmd, setting)
	name := cmd.Flags().String("record", "", "let health warn if the "+noun+" of this `name` fails, or stops running")
	every := cmd.Flags().Duration("record-every", 0, "how often that "+noun+" is meant to run (default 1d)")
	forget := cmd.Flags().String("forget", "", "only remove the record of this `name`; takes no PATH")
	cmd.MarkFlagsMutuallyExclusive("record", "forget")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("forget") {
			return cobra.NoArgs(cmd, args)
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case cmd.Flags().Changed("forget"):
			err := withSession(cmd.Context(), conf, func(s *vfs.Session) error { return purgelog.Forget(s, prefix+*forget) })
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "health no longer watches the %s %q\n", noun, *forget)
			return err
		case !cmd.Flags().Changed("record"):
			return run(cmd, args)
		case !cmd.Flags().Changed("record-every"):
			*every = 24 * time.Hour
		case *every < time.Minute:
			return errors.New("--record-every must be at least 1m")
		}
		if err := purgelog.CheckName(*name); err != nil {
			return fmt.Errorf("--record: %w", err)
		}
		return recordRun(cmd.Context(), conf, purgelog.Record{Name: prefix + *name, Path: args[0]}, *every, func() error { return run(cmd, args) })
	}
	return cmd
}

func recordRun(ctx context.Context, conf *confFlags, r purgelog.Record, every time.Duration, run func() error) error {
	note := func(write func(context.Context, *vfs.Session) error) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // an interruption is recorded too
		defer cancel()
		if err := withSession(ctx, conf, func(s *vfs.Session) error { return write(ctx, s) }); err != nil {
			return fmt.Errorf("record the run: %w", err)
		}
		return nil
	}
	// A purge is most needed when the file system is too full for its record, so it runs anyway.
	unrecorded := note(func(ctx context.Context, s *vfs.Session) error { return purgelog.Begin(ctx, s, r.Name, r.Path, every) })
	failure := run()
	end := func(ctx context.Context, s *vfs.Session) error {
		if unrecorded != nil {
			if err := purgelog.Begin(ctx, s, r.Name, r.Path, every); err != nil {
				return err
			}
		}
		return purgelog.End(ctx, s, r.Name, failure)
	}
	err := note(end)
	for waited := time.Duration(0); errors.Is(err, syscall.ENOSPC) && waited < spacePatience && ctx.Err() == nil; waited += time.Second {
		time.Sleep(time.Second)
		err = note(end)
	}
	return errors.Join(failure, err)
}

// checkJobFile makes a run fail, and so health warn, if a line of the timer's file has no effect.
func checkJobFile(cmd *cobra.Command, setting string) {
	file := cmd.Flags().String("check-settings", "", "fail if systemd would ignore a line of this environment `file`")
	rules := jobfile.Rules{Settings: []string{"DIR", setting, "EVERY", "CAPSTAN_OPTS"}, IsOfCapstan: conf.IsVariable}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if *file != "" {
			if err := rules.Check(*file); err != nil {
				return err
			}
		}
		return run(cmd, args)
	}
}

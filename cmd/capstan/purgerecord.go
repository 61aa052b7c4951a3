package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// withPurgeRecord lets a purge that a timer starts report to capstan health.
func withPurgeRecord(cmd *cobra.Command, conf *confFlags) *cobra.Command {
	name := cmd.Flags().String("record", "", "let health warn if the purge of this `name` fails, or stops running")
	every := cmd.Flags().Duration("record-every", 0, "how often that purge is meant to run (default 1d)")
	forget := cmd.Flags().String("forget", "", "only remove the record of this `name`; takes no PATH")
	cmd.MarkFlagsMutuallyExclusive("record", "forget")
	cmd.Args = func(cmd *cobra.Command, args []string) error {
		if cmd.Flags().Changed("forget") {
			return cobra.NoArgs(cmd, args)
		}
		return cobra.ExactArgs(1)(cmd, args)
	}
	purge := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch {
		case cmd.Flags().Changed("forget"):
			err := withSession(cmd.Context(), conf, func(s *vfs.Session) error { return purgelog.Forget(s, *forget) })
			if err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "health no longer watches the purge %q\n", *forget)
			return err
		case !cmd.Flags().Changed("record"):
			return purge(cmd, args)
		case !cmd.Flags().Changed("record-every"):
			*every = 24 * time.Hour
		case *every < time.Minute:
			return errors.New("--record-every must be at least 1m")
		}
		return recordPurge(cmd.Context(), conf, purgelog.Record{Name: *name, Path: args[0]}, *every, func() error { return purge(cmd, args) })
	}
	return cmd
}

func recordPurge(ctx context.Context, conf *confFlags, r purgelog.Record, every time.Duration, purge func() error) error {
	if err := purgelog.CheckName(r.Name); err != nil {
		return fmt.Errorf("--record: %w", err)
	}
	note := func(write func(context.Context, *vfs.Session) error) error {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), time.Minute) // an interruption is recorded too
		defer cancel()
		if err := withSession(ctx, conf, func(s *vfs.Session) error { return write(ctx, s) }); err != nil {
			return fmt.Errorf("record the purge: %w", err)
		}
		return nil
	}
	// A purge is most needed when the file system is too full for its record, so it runs anyway.
	unrecorded := note(func(ctx context.Context, s *vfs.Session) error { return purgelog.Begin(ctx, s, r.Name, r.Path, every) })
	failure := purge()
	return errors.Join(failure, note(func(ctx context.Context, s *vfs.Session) error {
		if unrecorded != nil {
			if err := purgelog.Begin(ctx, s, r.Name, r.Path, every); err != nil {
				return err
			}
		}
		return purgelog.End(ctx, s, r.Name, failure)
	}))
}

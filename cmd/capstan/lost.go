package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"context"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func lostCmd() *cobra.Command {
	var asJSON, accept bool
	cmd := &cobra.Command{Use: "lost MOUNTPOINT", Short: "List the changes that a mount has lost", Args: cobra.ExactArgs(1),
		Long: `Lists the writes, locks and changes of names that a mount on this host had accepted and could
not keep, as after an eviction. Paths are those that the mount last knew. Other users than
the one who runs the mount see only their own losses.

It also names the programs that get EIO because of a loss, and what ends that. --accept ends
the errors for your lost changes, and root's for everybody's. Check the listed files first.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := localmount.Holding(args[0])
			if err != nil {
				return err
			}
			report, top, err := readLosses(cmd.Context(), m, args[0])
			if err != nil {
				return fmt.Errorf("%s: %w", m.Point, err)
			}
			if asJSON {
				err = printJSON(cmd, report)
			} else {
				err = printLosses(cmd, top, report, accept)
			}
			if err != nil || !accept {
				return err
			}
			if err := acceptLosses(cmd.Context(), m, top); err != nil {
				return fmt.Errorf("%s: accept the losses: %w", m.Point, err)
			}
			if len(report.Losses)+len(report.Stopped) > 0 {
				cmd.PrintErrln("The losses are accepted. A program that has lost a lock must still close that file.")
			}
			return nil
		}}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the cause of each loss")
	cmd.Flags().BoolVar(&accept, "accept", false, "list the losses, and then let syncs, deletions and overwrites succeed again")
	return cmd
}

// acceptLosses prefers the control socket, since a key may squash root. A mount of version 0.6.0 has only the xattr.
func acceptLosses(ctx context.Context, m *localmount.Info, dir string) error {
	if m.HasControlSocket() {
		var count int
		if localmount.Ask(ctx, localmount.ControlSocket(m.Dev), "accept", &count) == nil {
			return nil
		}
	}
	_, err := localmount.ReadJSON[int](dir, userxattr.AcceptAll)
	return err
}

// readLosses also returns the directory at which the paths begin. That is the one given, if the caller may not
// read the mountpoint.
func readLosses(ctx context.Context, m *localmount.Info, given string) (report client.LossReport, top string, err error) {
	if m.HasControlSocket() {
		report, err = askLosses(ctx, m)
		return report, m.Point, err
	}
	for _, top = range []string{m.Point, given} {
		if report, err = localmount.ReadJSON[client.LossReport](top, userxattr.Lost); !errors.Is(err, os.ErrPermission) {
			break
		}
	}
	return report, top, err
}

// askLosses leaves the mount some time, since that may have to examine all processes.
func askLosses(ctx context.Context, m *localmount.Info) (report client.LossReport, _ error) {
	const patience = 5 * time.Second
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	text, err := admin.Call(ctx, localmount.ControlSocket(m.Dev), "lost", localmount.OwnSyncRequest())
	if err != nil {
		return report, err
	}
	err = json.Unmarshal(text, &report)
	return report, err
}

func reportDeadMountCmd() *cobra.Command {
	return &cobra.Command{Use: mount.ReportVerb + " CONF MOUNTPOINT", Hidden: true, Args: cobra.ExactArgs(2),
		Short: "End the sessions of a dead mount; its guard runs this",
		RunE: func(cmd *cobra.Command, args []string) error {
			from := guard.Inherited()
			if from == nil {
				return errors.New("only the guard of a mount runs this")
			}
			err := mount.ReportDeath(cmd.Context(), from, args[1], func() (*connect.Env, error) {
				c, err := conf.Load(args[0])
				if err != nil {
					return nil, err
				}
				log, err := connect.Logger(c.LogLevel, os.Stderr)
				if err != nil {
					return nil, err
				}
				return connect.NewEnv(c, log)
			})
			if err != nil {
				return fmt.Errorf("other hosts will wait for the session of the dead mount %s to expire: %w", args[1], err)
			}
			return nil
		}}
}

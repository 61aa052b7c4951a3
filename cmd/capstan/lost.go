package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"context"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func lostCmd() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{Use: "lost MOUNTPOINT", Short: "List the changes that a mount has lost", Args: cobra.ExactArgs(1),
		Long: `Lists the writes, locks and changes of names that a mount on this host had accepted and could
not keep, as after an eviction. Paths are those that the mount last knew. Other users than
the one who runs the mount see only their own losses.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := localmount.Containing(args[0])
			if err != nil {
				return err
			}
			report, top, err := readLosses(cmd.Context(), m, args[0])
			if err != nil {
				return fmt.Errorf("%s: %w", m.Point, err)
			}
			if asJSON {
				return printJSON(cmd, report)
			}
			return printLosses(cmd, top, report)
		}}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the cause of each loss")
	return cmd
}

// readLosses also returns the directory at which the paths begin. That is the one given, if the caller may not
// read the mountpoint.
func readLosses(ctx context.Context, m *localmount.Info, given string) (report client.LossReport, top string, err error) {
	if m.HasControlSocket() {
		err = localmount.Ask(ctx, localmount.ControlSocket(m.Dev), "lost", &report)
		return report, m.Point, err
	}
	for _, top = range []string{m.Point, given} {
		if report, err = localmount.ReadJSON[client.LossReport](top, userxattr.Lost); !errors.Is(err, os.ErrPermission) {
			break
		}
	}
	return report, top, err
}

func printLosses(cmd *cobra.Command, mountpoint string, report client.LossReport) error {
	if report.Omitted > 0 {
		cmd.PrintErrf("%d earlier losses are only in the mount's log\n", report.Omitted)
	}
	if report.Others > 0 {
		cmd.PrintErrf("%d losses concern the files of other users, and only root sees them\n", report.Others)
	}
	if len(report.Losses) == 0 {
		text := "nothing was lost"
		if report.Omitted+report.Others > 0 {
			text = "no loss of yours is listed"
		}
		_, err := fmt.Fprintln(cmd.OutOrStdout(), text)
		return err
	}
	w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 8, 2, ' ', 0)
	_, err := fmt.Fprintln(w, "TIME\tLOST\tBYTES\tPATH")
	for _, l := range report.Losses {
		size, path := "-", l.Path
		if l.Bytes > 0 {
			size = strconv.FormatUint(l.Bytes, 10)
		}
		if filepath.IsAbs(path) {
			path = filepath.Join(mountpoint, path)
		}
		_, rowErr := printable.Fprintf(w, "%s\t%s\t%s\t%s\n", l.Time.Local().Format(time.DateTime), l.What, size, path)
		err = errors.Join(err, rowErr)
	}
	return errors.Join(err, w.Flush())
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

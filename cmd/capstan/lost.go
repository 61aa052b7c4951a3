package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func lostCmd() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{Use: "lost MOUNTPOINT", Short: "List the changes that a mount has lost", Args: cobra.ExactArgs(1),
		Long: `Lists the writes, locks and changes of names that a mount on this host had accepted and could
not keep, as after an eviction. Paths are those that the mount last knew.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			m, err := localmount.Containing(args[0])
			if err != nil {
				return err
			}
			var report client.LossReport
			if err := localmount.Ask(cmd.Context(), localmount.ControlSocket(m.Dev), "lost", &report); err != nil {
				return fmt.Errorf("%s: %w", m.Point, err)
			}
			if asJSON {
				v, err := json.Marshal(report)
				return errors.Join(err, printJSON(cmd, v))
			}
			return printLosses(cmd, m.Point, report)
		}}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON, with the cause of each loss")
	return cmd
}

func printLosses(cmd *cobra.Command, mountpoint string, report client.LossReport) error {
	if len(report.Losses) == 0 {
		_, err := fmt.Fprintln(cmd.OutOrStdout(), "nothing was lost")
		return err
	}
	if report.Omitted > 0 {
		cmd.PrintErrf("%d earlier losses are only in the mount's log\n", report.Omitted)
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

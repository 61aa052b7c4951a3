package main

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dev"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/exits"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func supervisorEnv(c *conf.Config) (*connect.Env, error) {
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return nil, err
	}
	return connect.DaemonEnv(c, log)
}

func reportExitCmd() *cobra.Command {
	var f confFlags
	cmd := &cobra.Command{Use: "report-exit DIR", Short: "Tell the monitors that an OSD or MDS has died", Args: cobra.ExactArgs(1),
		Long: `For service managers to run when a daemon has exited, so that failover waits for no
lease. DIR is the daemon's data directory, or a server's directory. It does nothing
after a clean stop, and fails if the daemon still runs.`,
		RunE: func(_ *cobra.Command, args []string) error {
			c, err := f.load()
			if err != nil {
				return err
			}
			env, err := supervisorEnv(c)
			if err != nil {
				return err
			}
			entries, err := os.ReadDir(args[0])
			if err != nil {
				return err
			}
			err = exits.Report(env, args[0])
			for _, e := range entries {
				dir := filepath.Join(args[0], e.Name())
				if info, statErr := os.Stat(dir); statErr == nil && info.IsDir() {
					err = errors.Join(err, exits.Report(env, dir))
				}
			}
			return err
		}}
	f.add(cmd, "log_level")
	return cmd
}

// devWatchCmd is the process that `dev up` leaves behind.
func devWatchCmd() *cobra.Command {
	var dir string
	cmd := &cobra.Command{Use: "watch --dir D NAME…", Hidden: true, Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			d, err := dev.Open(dir)
			if err != nil {
				return err
			}
			env, err := supervisorEnv(d.Conf)
			if err != nil {
				return err
			}
			return d.Watch(env, names)
		}}
	dirFlag(cmd, &dir)
	return cmd
}

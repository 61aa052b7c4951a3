package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dev"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/daemon"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
)

// returnAfter is how long a daemon that ended by itself waits before its next life.
const returnAfter = time.Second

// serve runs one daemon in the foreground until a signal, or until it ends by itself for good. A
// next life listens where the one before did: at is "" only for the first.
func serve(ctx context.Context, c *conf.Config, start func(e *connect.Env, at string) (*daemon.Daemon, error)) error {
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return err
	}
	log, level := logs.Adjustable(log)
	env, err := connect.DaemonEnv(c, log)
	if err != nil {
		return err
	}
	revoked := auth.Revocation(env.Net)
	env.ServeMetrics()
	dev.LogSeededBugs(log, c)
	for at := ""; ; {
		d, err := start(env, at)
		if err != nil {
			return err
		}
		d.RecordCrashes()
		d.TuneProcess(level)
		log.Info().Str("daemon", d.Name).Str("addr", d.Addr).Int("pid", os.Getpid()).Msg("started")
		if at == "" {
			proc.NotifyParent(d.Addr, nil)
		}
		select {
		case <-ctx.Done():
			log.Info().Str("daemon", d.Name).Msg("stopping")
			return d.Close()
		case <-revoked.Done():
			err = context.Cause(revoked)
		case err = <-d.Failed:
		}
		returns := d.ShouldRestart != nil && d.ShouldRestart(ctx, err)
		_ = d.Close() // it has said why it ended
		if !returns {
			return fmt.Errorf("%s: %w", d.Name, err)
		}
		at = d.Addr
		next := "starts again"
		if d.Role == "mds" {
			next = "comes back as a standby"
		}
		log.Warn().Str("daemon", d.Name).Err(err).Msg(next)
		select {
		case <-ctx.Done():
			return nil
		case <-time.After(returnAfter):
		}
	}
}

func orSetting(flag, setting string) string {
	if flag != "" {
		return flag
	}
	return setting
}

func monCmd() *cobra.Command {
	var f confFlags
	var name, data, listen, raftListen string
	var join bool
	cmd := &cobra.Command{Use: "mon", Short: "Run a monitor in the foreground, or manage monitors", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := f.load()
			if err != nil {
				return err
			}
			return serve(cmd.Context(), c, func(e *connect.Env, at string) (*daemon.Daemon, error) {
				e.JoinOnly, e.RaftListen = join, raftListen
				return daemon.StartMon(cmd.Context(), e, name, orSetting(data, c.MonData), orSetting(at, listen))
			})
		}}
	f.add(cmd, "advertise", "secret_from", "log_level", "metrics_listen", "slow_op", "osds", "pool_size", "pool_min_size", "pg_num_meta", "pg_num_data")
	cmd.Flags().StringVar(&name, "name", "a", "monitor name: a, b, c, in the order of mon_addrs, or as given to mon add")
	cmd.Flags().BoolVar(&join, "join", false, "join the running monitors; never create a cluster")
	cmd.AddCommand(monListCmd(), monAddCmd(), monRemoveCmd(), monFinalizeCmd())
	cmd.Flags().StringVar(&data, "data", "", "data `directory` (default: setting mon_data)")
	cmd.Flags().StringVar(&listen, "listen", "", "`address` to listen on (default: setting mon_listen)")
	cmd.Flags().StringVar(&raftListen, "raft-listen", "", "`address` for the other monitors, in place of the one known to them")
	cmd.Flags().Lookup("raft-listen").Hidden = true // the others follow only a monitor that a server runs
	cmd.AddCommand(monBackupCmd(), monRestoreCmd())
	return cmd
}

func osdCmd() *cobra.Command {
	var f confFlags
	var id int
	var data, listen string
	cmd := &cobra.Command{Use: "osd --id N", Short: "Run an OSD in the foreground, or manage OSDs", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if id < 0 {
				return errors.New("osd: name the OSD to run, as in `capstan osd --id 0` (OSDs are numbered from 0)")
			}
			c, err := f.load()
			if err != nil {
				return err
			}
			if c.OSDHost == "" {
				if c.OSDHost, err = os.Hostname(); err != nil {
					return err
				}
			}
			lean.Run(cmd.Context(), 0)
			return serve(cmd.Context(), c, func(e *connect.Env, at string) (*daemon.Daemon, error) {
				return daemon.StartOSD(cmd.Context(), e, id, orSetting(data, c.OSDData), cmp.Or(at, listen, c.OSDListen, netaddr.ForOSD(id)))
			})
		}}
	f.add(cmd, "advertise", "log_level", "secret_from", "metrics_listen", "slow_op", "osd_size", "osd_device", "osd_host", "osd_rack", "osd_class", "osd_lease", "repl_grace", "osd_heartbeat", "scrub_every", "recovery_rate")
	cmd.Flags().IntVar(&id, "id", -1, "OSD id, counted from 0")
	cmd.Flags().Lookup("id").DefValue = "0" // it has none: pflag hides a zero
	cmd.Flags().StringVar(&data, "data", "", "data `directory` (default: setting osd_data)")
	cmd.Flags().StringVar(&listen, "listen", "", "`address` to listen on (default: setting osd_listen)")
	return cmd
}

func mdsCmd() *cobra.Command {
	var f confFlags
	var name, data, listen string
	cmd := &cobra.Command{Use: "mds", Short: "Run a metadata daemon in the foreground", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			c, err := f.load()
			if err != nil {
				return err
			}
			lean.Run(cmd.Context(), 0)
			return serve(cmd.Context(), c, func(e *connect.Env, at string) (*daemon.Daemon, error) {
				return daemon.StartMDSAlone(cmd.Context(), e, name, orSetting(data, c.MDSData), cmp.Or(at, listen, c.MDSListen, netaddr.ForMDS()))
			})
		}}
	f.add(cmd, "advertise", "log_level", "metrics_listen", "slow_op", "session_validity", "revoke_deadline", "beacon_interval", "mds_recovery_budget", "mds_standby_replay", "mds_cache_memory", "mds_max_caps_per_client", "mds_dir_split", "mds_freeze_names", "mds_balance", "mds_balance_names", "mds_balance_interval", "mds_balance_min_gain", "mds_balance_min_load", "object_size")
	cmd.Flags().StringVar(&name, "name", "a", "daemon name, unique in the cluster")
	cmd.Flags().StringVar(&data, "data", "", "data `directory` (default: setting mds_data)")
	cmd.Flags().StringVar(&listen, "listen", "", "`address` to listen on (default: setting mds_listen)")
	return cmd
}

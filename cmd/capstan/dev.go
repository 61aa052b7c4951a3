package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dev"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func devCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "dev", Short: "Manage a test cluster on this host"}
	cmd.AddCommand(devUpCmd(), devDownCmd(), devKillCmd(), devStatusCmd(), devScoreCmd(), devWatchCmd())
	return cmd
}

func dirFlag(cmd *cobra.Command, dir *string) {
	cmd.Flags().StringVar(dir, "dir", "", "`directory` of the cluster")
	_ = cmd.MarkFlagRequired("dir")
}

func devUpCmd() *cobra.Command {
	var over conf.Overrides
	var dir string
	var wrongs []string
	var secure bool
	var source secret.Source
	cmd := &cobra.Command{Use: "up --dir D", Short: "Create a cluster, or start its stopped daemons", Args: cobra.NoArgs,
		Long: `Creates a cluster in D, or starts its stopped daemons. Returns once a file can be
written, synced and read back.`,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if slices.Contains(wrongs, "list") {
				return listWrong(cmd.OutOrStdout())
			}
			if dir == "" {
				return errors.New("dev up: --dir D names the directory of the cluster")
			}
			if len(wrongs) > 0 {
				if err := over.Put("wrong", strings.Join(wrongs, ",")); err != nil {
					return err
				}
			}
			began := time.Now()
			d, err := dev.Up(cmd.Context(), dir, &over, secure, source)
			if err != nil {
				return err
			}
			fmt.Fprintf(cmd.OutOrStdout(), "up after %.1f s: %d daemons; mount with\n  capstan mount --conf %s MOUNTPOINT\n",
				time.Since(began).Seconds(), len(d.Status()), printable.Word(d.ConfPath()))
			for _, dir := range d.Leftovers() {
				fmt.Fprintf(cmd.OutOrStdout(), "%s was removed (`capstan osd rm`) and is not started: %s may be deleted\n", filepath.Base(dir), dir)
			}
			sayWrong(cmd, d.Conf)
			return nil
		}}
	cmd.Flags().StringVar(&dir, "dir", "", "`directory` of the cluster")
	cmd.Flags().BoolVar(&secure, "secure", false, "require TLS and a key on every connection")
	secretFlag(cmd, &source, secretHelp)
	cmd.Flags().StringArrayVar(&wrongs, "wrong", nil, "enable the seeded bug `name` (repeatable; \"list\" shows all)")
	over.Flags(cmd.Flags(), "mons", "ranks", "standbys", "mds_balance", "mds_balance_names", "mds_balance_interval", "mds_balance_min_gain", "mds_balance_min_load", "osds", "osd_size", "pool_size", "pool_min_size", "pg_num_meta", "pg_num_data", "object_size", "log_level",
		"session_validity", "revoke_deadline", "beacon_interval", "osd_lease", "repl_grace", "osd_heartbeat", "osd_down_grace", "osd_drop_grace", "scrub_every", "recovery_rate", "osd_out_after", "balance_every", "mon_election", "mds_recovery_budget", "dirty_expire", "dirty_max", "read_spread", "caps_wanted_delay", "metrics_listen", "slow_op")
	over.Flags(cmd.Flags(), "mds_cache_memory", "mds_standby_replay", "mds_max_caps_per_client", "mds_dir_split", "mds_freeze_names", "mds_rstat_lag", "auth_cert_lifetime")
	return cmd
}

// sayWrong tells on standard error of seeded bugs, if there are any.
func sayWrong(cmd *cobra.Command, c *conf.Config) {
	if text := dev.SeededBugsWarning(c); text != "" {
		fmt.Fprintln(cmd.ErrOrStderr(), text)
	}
}

func listWrong(out io.Writer) error {
	w := tabwriter.NewWriter(out, 0, 8, 2, ' ', 0)
	fmt.Fprintln(w, "NAME\tIN\tWHAT GOES WRONG\tLOCKCERT'S CHECK")
	for _, f := range wrong.Faults {
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\n", f.Name, f.Where, f.Does, f.Check)
	}
	return w.Flush()
}

func devDownCmd() *cobra.Command {
	var dir string
	cmd := &cobra.Command{Use: "down --dir D", Short: "Stop the cluster's daemons", Args: cobra.NoArgs,
		RunE: func(*cobra.Command, []string) error {
			d, err := dev.Open(dir)
			if err != nil {
				return err
			}
			return d.Down()
		}}
	dirFlag(cmd, &dir)
	return cmd
}

func devKillCmd() *cobra.Command {
	var dir string
	cmd := &cobra.Command{Use: "kill --dir D NAME…", Short: "Kill daemons with SIGKILL to simulate a crash", Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, names []string) error {
			d, err := dev.Open(dir)
			if err != nil {
				return err
			}
			return d.Kill(names...)
		}}
	dirFlag(cmd, &dir)
	return cmd
}

func devStatusCmd() *cobra.Command {
	var dir string
	var asJSON bool
	cmd := &cobra.Command{Use: "status --dir D", Short: "List the cluster's processes", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			d, err := dev.Open(dir)
			if err != nil {
				return err
			}
			rows := d.Status()
			if asJSON {
				return printJSON(cmd, rows)
			}
			w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 8, 2, ' ', 0)
			fmt.Fprintln(w, "NAME\tSTATE\tPID\tADDR\tMETRICS")
			for _, r := range rows {
				fmt.Fprintf(w, "%s\t%s\t%d\t%s\t%s\n", r.Name, r.State, r.PID, r.Addr, r.Metrics)
			}
			sayWrong(cmd, d.Conf)
			return w.Flush()
		}}
	dirFlag(cmd, &dir)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func printJSON(cmd *cobra.Command, v any) error {
	enc := json.NewEncoder(cmd.OutOrStdout())
	enc.SetIndent("", "  ")
	return enc.Encode(v)
}

func statusCmd() *cobra.Command {
	var f confFlags
	var asJSON bool
	cmd := &cobra.Command{Use: "status", Short: "Show the state of the cluster", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			s, err := health.FetchStatus(cmd.Context(), env)
			if err != nil {
				return err
			}
			s.Here = localmount.Points(cmd.Context(), s.Cluster)
			admin := env.Admin(cmd.Context(), filepath.Dir(conf.Find(f.path)))
			s.AddFailover(cmd.Context(), admin)
			if asJSON {
				return printJSON(cmd, s)
			}
			fmt.Fprint(cmd.OutOrStdout(), s.Text())
			if admin.ClientKey {
				if _, err := fmt.Fprintln(cmd.OutOrStdout(), "note     "+connect.DaemonsNotChecked); err != nil {
					return err
				}
			} else if len(s.Ranks) > 1 {
				if b, err := inspect.Balance(cmd.Context(), admin); err == nil { // else the status says why
					if _, err := fmt.Fprintln(cmd.OutOrStdout(), inspect.BalanceLine(b)); err != nil {
						return err
					}
				}
			}
			return nil
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/host"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/serverpod"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func csiCmd() *cobra.Command {
	var f confFlags
	var cacheDir, cacheSize string
	o := csi.Options{Version: release(), SealSecret: os.Getenv(csi.SealSecretEnv)}
	cmd := &cobra.Command{Use: "csi --endpoint unix://PATH", Short: "Run the CSI driver for Kubernetes", Args: cobra.NoArgs,
		Long: "Runs the CSI driver for Kubernetes. The configuration needs an admin key.\n\n" +
			"A node that shares $" + csi.SealSecretEnv + " with the controller needs no configuration.",
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if cacheDir != "" {
				err = o.Cache.Set("cache_dir", cacheDir)
			}
			if err == nil && cacheSize != "" {
				err = o.Cache.Set("cache_size", cacheSize)
			}
			if err = cmp.Or(err, o.Cache.Check()); err != nil {
				return err
			}
			c := conf.Default()
			nodeOnly := o.NodeID != "" && o.SealSecret != "" && f.path == ""
			if nodeOnly {
				err = f.over.Apply(c)
			} else {
				c, err = f.load()
			}
			if err != nil {
				return err
			}
			if o.Log, err = connect.Logger(c.LogLevel, os.Stderr); err != nil {
				return err
			}
			if !nodeOnly {
				if o.Cluster, err = connect.ToolEnv(c); err != nil {
					return err
				}
			}
			return csi.Serve(cmd.Context(), o)
		}}
	f.add(cmd, "log_level")
	cmd.Flags().StringVar(&o.Endpoint, "endpoint", "", "`address` to listen on, as unix://PATH")
	cmd.Flags().StringVar(&o.NodeID, "node-id", "", "`name` of this node; without it, only the controller runs")
	cmd.Flags().StringVar(&o.Name, "driver-name", csi.DefaultName, "`name` of the driver")
	cmd.Flags().StringVar(&o.StateDir, "state-dir", "", "`directory` for the mounts' keys and logs (default: PATH.state)")
	cmd.Flags().StringVar(&cacheDir, "cache-dir", "", "`directory` on the node in which its volumes cache file data")
	cmd.Flags().StringVar(&cacheSize, "cache-size", "", "`size` of that cache (default: most of the free space)")
	cmd.Flags().StringVar(&o.NodeSecret, "node-secret", "", "`name` of a Secret in which the controller keeps the seal and the monitors")
	cmd.Flags().StringVar(&o.MonitorsFile, "monitors-file", "", "`file` in which a node finds those monitors")
	cmd.Flags().BoolVar(&o.HostMounts, "host-mounts", false, "run mounts outside this container, so that they outlive it")
	return cmd
}

// kubeCmd holds the verbs that only the Helm chart and the driver run, and those for repairs in a pod.
func kubeCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "kube", Short: "Helpers of the Helm chart", Hidden: true}
	cmd.AddCommand(kubeServerCmd(), kubeReadyCmd(), kubeUpgradeCmd(),
		&cobra.Command{Use: "uninstall SELECTOR", Short: "Delete the servers' StatefulSets", Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error { return serverpod.Uninstall(cmd.Context(), args[0]) }},
		&cobra.Command{Use: "probe ENDPOINT", Short: "Check that a CSI driver answers", Args: cobra.ExactArgs(1),
			RunE: func(cmd *cobra.Command, args []string) error { return csi.Probe(cmd.Context(), args[0]) }},
		&cobra.Command{Use: "link TARGET NAME", Short: "Make a symbolic link, unless it exists", Args: cobra.ExactArgs(2),
			RunE: func(_ *cobra.Command, args []string) error {
				if target, err := os.Readlink(args[1]); err == nil && target == args[0] { // a pod may start again
					return nil
				}
				return os.Symlink(args[0], args[1])
			}},
		&cobra.Command{Use: "host-exec PROGRAM [ARG...]", Short: "Run a program outside this container",
			Args: cobra.MinimumNArgs(1), DisableFlagParsing: true,
			RunE: func(_ *cobra.Command, args []string) error { return host.Exec(args) }})
	cmd.AddCommand(kubeFileCmds()...)
	return cmd
}

func kubeServerCmd() *cobra.Command {
	var o serverpod.Options
	cmd := &cobra.Command{Use: "server", Short: "Create or join a cluster, then run its daemons", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Log, err = connect.Logger("info", os.Stderr); err != nil {
				return err
			}
			return serverpod.Serve(cmd.Context(), o)
		}}
	setupFlags(cmd, &o.Setup)
	o.Settings.Flags(cmd.Flags(), "osd_size", "log_level", "metrics_listen")
	cmd.Flags().StringVar(&o.Founder, "founder", "", "`name` of the server that creates the cluster")
	cmd.Flags().StringVar(&o.Secret, "secret", "", "`name` of the Secret for the admin configuration")
	cmd.Flags().StringVar(&o.Selector, "selector", "", "`labels` of the servers' pods")
	cmd.Flags().StringVar(&o.ZoneLabel, "zone-label", "", "`label` of the node that names its zone")
	cmd.Flags().StringVar(&o.StateFile, "state-file", "", "`file` for the readiness probe")
	return cmd
}

func kubeUpgradeCmd() *cobra.Command {
	var u serverpod.Upgrade
	cmd := &cobra.Command{Use: "upgrade NODE...", Short: "Check and prepare an upgrade of the chart", Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, nodes []string) error {
			u.Nodes = nodes
			if text, set := os.LookupEnv("CHART_REVISION"); set {
				if err := json.Unmarshal([]byte(text), &u.Revision); err != nil {
					return fmt.Errorf("CHART_REVISION: %w", err)
				}
			}
			return u.Prepare(cmd.Context())
		}}
	cmd.Flags().StringVar(&u.Secret, "secret", "", "`name` of the Secret with the admin configuration")
	cmd.Flags().StringVar(&u.Selector, "selector", "", "`labels` of the servers' pods")
	cmd.Flags().StringVar(&u.OldSet, "old-set", "", "`name` of the StatefulSet of version 0.5.0")
	return cmd
}

func kubeReadyCmd() *cobra.Command {
	var f confFlags
	var stateFile string
	cmd := &cobra.Command{Use: "ready", Short: "Check that a drain may count on this server", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			return serverpod.Ready(cmd.Context(), env, stateFile)
		}}
	cmd.Flags().StringVar(&stateFile, "state-file", "", "`file` that the pod's server writes")
	f.add(cmd)
	return cmd
}

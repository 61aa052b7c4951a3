package main

import (
	"encoding/json"
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/internal/base/printable"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
)

func monListCmd() *cobra.Command {
	var f confFlags
	var asJSON bool
	cmd := &cobra.Command{Use: "ls", Short: "List the monitors", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			status, err := health.FetchStatus(cmd.Context(), env)
			if err != nil {
				return err
			}
			rows, err := json.Marshal(status.Mons)
			if err != nil {
				return err
			}
			return show(cmd, rows, asJSON)
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func monAddCmd() *cobra.Command {
	var f confFlags
	cmd := &cobra.Command{Use: "add NAME [HOST[:PORT] [RAFT_ADDR]]", Short: "Add a monitor on a server, or at an address", Args: cobra.RangeArgs(1, 3),
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			name := strings.TrimPrefix(args[0], "mon.")
			if len(args) == 1 {
				return changeMonitors(cmd, env, "mon."+name+" is added; its server starts it", "add", name)
			}
			addr, err := netaddr.Monitor(args[1])
			if err != nil {
				return err
			}
			raftAddr, err := netaddr.NextPort(addr)
			if len(args) == 3 {
				raftAddr, err = netaddr.Monitor(args[2])
			}
			if err != nil {
				return err
			}
			done := fmt.Sprintf("mon.%s is added; on %s, run `capstan mon --name %[1]s --join --data DIR`", printable.Word(name), netaddr.Host(addr))
			return changeMonitors(cmd, env, done, "add", name, addr, raftAddr)
		}}
	f.add(cmd)
	return cmd
}

func monRemoveCmd() *cobra.Command {
	var f confFlags
	cmd := &cobra.Command{Use: "rm NAME", Short: "Remove a monitor, running or not", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			return changeMonitors(cmd, env, "mon."+strings.TrimPrefix(args[0], "mon.")+" is removed", "rm", args[0])
		}}
	f.add(cmd)
	return cmd
}

func monFinalizeCmd() *cobra.Command {
	var f confFlags
	cmd := &cobra.Command{Use: "finalize", Short: "End an upgrade; older monitors can no longer run", Args: cobra.NoArgs,
		Long: "It also gives the OSDs that have no device class that of their disks, unless that would move data."}
	f.add(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		env, err := f.tool()
		if err != nil {
			return err
		}
		answer, err := env.MonCommand(cmd.Context(), "mon", "finalize")
		if err != nil {
			return err
		}
		if err := show(cmd, answer, *asJSON); err != nil {
			return err
		}
		return maintain.AssignClasses(cmd.Context(), env, func(line string) { cmd.PrintErrln(printable.Escape(line)) })
	}
	return cmd
}

func changeMonitors(cmd *cobra.Command, env *connect.Env, done string, words ...string) error {
	if _, err := env.MonCommand(cmd.Context(), append([]string{"mon"}, words...)...); err != nil {
		return err
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), done); err != nil {
		return err
	}
	const fewest = 3                                                               // that survive a failure
	left, err := askMonitors[clustermap.MonMap](cmd.Context(), env, "mon", "dump") // connecting makes this host remember the change
	if n := len(left.Mons); err == nil && words[0] == "rm" && n < fewest {
		warnf(cmd, "only %d monitors are left, so one failure can stop the cluster: add one with `capstan mon add`", n)
	}
	return err
}

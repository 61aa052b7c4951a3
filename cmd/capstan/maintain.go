package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/maintain"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/mon"
)

// serverVerb is a verb about some servers. Its run returns the result as JSON and as text.
type serverVerb struct {
	confFlags
	json bool
	wait time.Duration // also for a quorum
	run  func(ctx context.Context, c *maintain.Cluster, servers []string) (result any, text string, err error)
}

// namedServers is the JSON result of a verb that has nothing else to say.
type namedServers struct {
	Servers []string `json:"servers"`
}

func (v *serverVerb) command(cmd *cobra.Command) *cobra.Command {
	cmd.RunE = v.execute
	v.add(cmd)
	cmd.Flags().BoolVar(&v.json, "json", false, "print JSON")
	return cmd
}

func (v *serverVerb) execute(cmd *cobra.Command, servers []string) error {
	env, err := v.tool()
	if err != nil {
		return err
	}
	began := time.Now()
	c, err := maintain.Dial(cmd.Context(), env, began.Add(v.wait))
	if err != nil {
		return err
	}
	defer c.Close()
	c.Progress = func(text string) { cmd.PrintErrf("%4.0f s: %s\n", time.Since(began).Seconds(), printable.Escape(text)) }
	result, text, err := v.run(cmd.Context(), c, servers)
	if err != nil {
		return err
	}
	if v.json {
		return printJSON(cmd, result)
	}
	_, err = fmt.Fprintln(cmd.OutOrStdout(), text)
	return err
}

func maintenanceCmds() []*cobra.Command {
	return []*cobra.Command{okToStopCmd(), holdCmd(), releaseCmd(), stopMDSCmd(), startMDSCmd(), retireCmd(), setAddressCmd()}
}

func okToStopCmd() *cobra.Command {
	var deadline time.Time
	var verdict maintain.Verdict
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, servers []string) (_ any, _ string, err error) {
		if len(servers) == 0 {
			name, err := c.ThisServer(ctx)
			if err != nil {
				return nil, "", err
			}
			servers = []string{name}
		}
		if verdict, err = c.OKToStop(ctx, servers, deadline); verdict.Safe {
			return verdict, "it is safe to stop " + strings.Join(servers, ", "), err
		}
		text := "it is NOT safe to stop " + strings.Join(servers, ", ")
		for _, r := range verdict.Reasons {
			text += "\n  " + printable.Escape(r.Text)
		}
		if verdict.Hopeless() {
			text += "\nwaiting will not help: stop fewer servers at a time, or add servers or standbys first"
		}
		return verdict, text, err
	}}
	cmd := v.command(&cobra.Command{Use: "ok-to-stop [NAME]…", Short: "Check that the cluster keeps working without servers",
		Long: `Checks that the monitors keep their quorum, every PG stays writable and each rank
has a standby while all the named servers are stopped. The default is this host.
Erasure-coded data must keep enough shards too.

Exit status: 0 safe, 1 not safe, 2 unknown.`})
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		deadline = time.Now().Add(v.wait)
		if err := v.execute(cmd, args); err != nil {
			cmd.PrintErrf("capstan: %s\n", printable.Message(err.Error(), args))
			return exitError(2)
		}
		if !verdict.Safe {
			return exitError(1)
		}
		return nil
	}
	cmd.Flags().DurationVar(&v.wait, "wait", 0, "wait this long for it to become safe")
	return cmd
}

func holdCmd() *cobra.Command {
	var span time.Duration
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, servers []string) (any, string, error) {
		if span == 0 {
			return nil, "", errors.New("say how long, as in --for 2h")
		}
		hold, err := c.Hold(ctx, servers, span)
		text := fmt.Sprintf("the data of %s stays in place until %s", strings.Join(servers, ", "), hold.Until.Local().Format(time.DateTime+" MST"))
		for _, id := range hold.Out {
			text += fmt.Sprintf("\nosd.%d is out already, and its data is moving: `capstan osd in %[1]d` stops that", id)
		}
		return hold, text, err
	}}
	cmd := v.command(&cobra.Command{Use: "hold NAME… --for TIME", Short: "Keep the data of stopped servers in place for a time", Args: cobra.MinimumNArgs(1)})
	cmd.Flags().DurationVar(&span, "for", 0, fmt.Sprintf("how long, from now; at most %dd", mon.MaxHold/(24*time.Hour)))
	return cmd
}

// warnIfNotPlanned names the servers on which a command has nothing to end, since others may have been meant.
func warnIfNotPlanned(cmd *cobra.Command, c *maintain.Cluster, servers []string, work string, isPlanned func(*mon.MaintenanceRow) bool) error {
	rows, err := c.Servers(cmd.Context(), servers...)
	for _, s := range rows {
		if s.Maintenance == nil || !isPlanned(s.Maintenance) {
			warnf(cmd, "%s had no %s: `capstan server ls` shows which servers have one", s.Name, work)
		}
	}
	return err
}

func releaseCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "release NAME…", Short: "End a hold before its time", Args: cobra.MinimumNArgs(1)}
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, servers []string) (any, string, error) {
		if err := warnIfNotPlanned(cmd, c, servers, "hold", func(m *mon.MaintenanceRow) bool { return !m.HeldUntil.IsZero() }); err != nil {
			return nil, "", err
		}
		return namedServers{servers}, "the hold of " + strings.Join(servers, ", ") + " has ended", c.Command(ctx, "release", servers)
	}}
	return v.command(cmd)
}

// mdsVerbCmd makes a verb that takes either names or --all.
func mdsVerbCmd(cmd *cobra.Command, allHelp, done string, run func(*maintain.Cluster, context.Context, []string, bool) error) *cobra.Command {
	var all bool
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, servers []string) (any, string, error) {
		if all {
			rows, err := c.Servers(ctx)
			if err != nil {
				return nil, "", err
			}
			for _, r := range rows {
				servers = append(servers, r.Name)
			}
		}
		return namedServers{servers}, fmt.Sprintf(done, strings.Join(servers, ", ")), run(c, ctx, servers, all)
	}}
	cmd.Args = func(_ *cobra.Command, args []string) error {
		if all == (len(args) > 0) {
			return errors.New("give names or --all")
		}
		return nil
	}
	cmd.Flags().BoolVar(&all, "all", false, allHelp)
	return v.command(cmd)
}

func stopMDSCmd() *cobra.Command {
	return mdsVerbCmd(&cobra.Command{Use: "stop-mds NAME…|--all", Short: "Hand over the ranks of servers and stop their MDS"},
		"on all servers, which stops the file system", "no MDS runs on %s until `capstan server start-mds`", (*maintain.Cluster).StopMDS)
}

func startMDSCmd() *cobra.Command {
	return mdsVerbCmd(&cobra.Command{Use: "start-mds NAME…|--all", Short: "Undo stop-mds"}, "on all servers", "the MDS starts on %s",
		func(c *maintain.Cluster, ctx context.Context, servers []string, _ bool) error {
			return c.Command(ctx, "start-mds", servers)
		})
}

func retireCmd() *cobra.Command {
	var noWait, cancel bool
	var cmd *cobra.Command
	type result struct {
		namedServers
		maintain.Load
		Removed bool `json:"removed"`
		auth.Removal
	}
	v := &serverVerb{run: func(ctx context.Context, c *maintain.Cluster, servers []string) (any, string, error) {
		names, again := strings.Join(servers, ", "), "`capstan server retire "+printable.Words(servers)+"`"
		if cancel {
			if err := warnIfNotPlanned(cmd, c, servers, "retirement", func(m *mon.MaintenanceRow) bool { return m.Retirement != "" }); err != nil {
				return nil, "", err
			}
			return namedServers{servers}, names + " stays in the cluster; start it if it has stopped", c.Command(ctx, "keep", servers)
		}
		r, err := c.Drain(ctx, servers)
		if err != nil {
			return nil, "", err
		}
		if noWait {
			return result{namedServers{servers}, r.Load, false, r.Ended}, fmt.Sprintf("moving %v; %s finishes the work", r.Load, again),
				r.MoveMonitors(ctx)
		}
		err = r.Finish(ctx)
		if ctx.Err() != nil {
			err = fmt.Errorf("interrupted: the data keeps moving, and %s finishes the work", again)
		}
		return result{namedServers{servers}, r.Load, true, r.Ended}, fmt.Sprintf("retired %s after moving %v%s", names, r.Load, describeRemoval(r.Ended)), err
	}}
	cmd = v.command(&cobra.Command{Use: "retire NAME…", Short: "Move everything off servers, then remove them", Args: cobra.MinimumNArgs(1),
		Long: `Moves the data, the monitor and the ranks of the servers to others. Then stops
the servers and removes them, as server rm does. If it is interrupted, repeat it.`})
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "move the monitor, and only begin to move the data")
	cmd.Flags().BoolVar(&cancel, "cancel", false, "keep the servers after all, and move their data back")
	exclusive(cmd, "--cancel never waits", "cancel", "no-wait")
	return cmd
}

// maintenanceText is the column MAINTENANCE of `server ls`.
func maintenanceText(m *mon.MaintenanceRow) string {
	if m == nil {
		return "-"
	}
	var parts []string
	if m.Retirement != "" {
		parts = append(parts, "retiring")
	}
	if m.MDSStopped {
		parts = append(parts, "MDS stopped")
	}
	if !m.HeldUntil.IsZero() {
		parts = append(parts, "held until "+m.HeldUntil.Local().Format(time.DateTime+" MST"))
	}
	return strings.Join(parts, ", ")
}

// Command capstan is the whole of Capstan: daemons, mounts and tools, one verb each.
//
// The verbs parse flags and hand over to internal/app/cluster/*; start there to see how daemons
// are put together.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dev"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func main() {
	status := runProgram()
	logs.Flush()
	os.Exit(status)
}

// runProgram returns the exit status.
func runProgram() int {
	if isMountHelper(os.Args[0]) {
		return mountHelper(os.Args[1:])
	}
	if filepath.Base(os.Args[0]) == umountHelperName {
		return umountHelper(os.Args[1:])
	}
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM, syscall.SIGINT)
	// A second Ctrl-C ends a stop that takes too long. timeout(1) sends its signal twice at once, which counts as one.
	context.AfterFunc(ctx, func() { time.AfterFunc(time.Second/2, stop) })
	for _, problem := range conf.MisspeltVariables(os.Environ()) {
		logs.Printf("warning: %s\n", printable.Escape(problem))
	}
	err := root().ExecuteContext(ctx)
	stop()
	if err != nil {
		proc.NotifyParent("", err)
		if code := exitError(0); errors.As(err, &code) {
			return int(code)
		}
		if !errors.Is(err, context.Canceled) {
			logs.Printf("capstan: %s\n", printable.Message(err.Error(), os.Args))
		}
		return 1
	}
	return 0
}

func root() *cobra.Command {
	cmd := &cobra.Command{
		Use:           "capstan",
		Short:         "Capstan is a distributed POSIX file system",
		SilenceUsage:  true,
		SilenceErrors: true,

		PersistentPreRunE: prepareCommand,
		RunE:              func(c *cobra.Command, _ []string) error { return c.Help() },
	}
	cmd.SetHelpCommand(&cobra.Command{Hidden: true})
	group := func(id, title string, cmds ...*cobra.Command) {
		cmd.AddGroup(&cobra.Group{ID: id, Title: title})
		for _, c := range cmds {
			c.GroupID = id
			cmd.AddCommand(c)
		}
	}
	osd := osdCmd()
	pg := monWords("pg", "Inspect and repair placement groups (PGs)", pgWords)
	pg.AddCommand(scrubCmds()...)
	osd.AddCommand(monWords("", "", osdWords).Commands()...)
	osd.AddCommand(osdPerfCmd(), osdDrainCmd(), osdRemoveCmd(), osdReadmitCmd(), osdAddCmd(), osdFsckCmd(), osdWipeCmd(), monWords("crush", "Edit the CRUSH hierarchy", crushWords))
	pg.AddCommand(pgQueryCmd())
	pg.AddCommand(reviveCmds()...)
	fs := monWords("fs", "Manage metadata ranks", fsWords)
	fs.AddCommand(subtreesCmd(), rmDataPoolCmd())
	group("try", "Try it on this machine:", demoCmd(), devCmd())
	group("setup", "Set up a cluster:", initCmd(), joinCmd(), serverCmd())
	group("use", "Use the file system:", mountCmd(), umountCmd(), syncCmd(), lostCmd(), copyCmd(), duCmd(), findCmd(), watchCmd(), undeleteCmd(),
		snapCmd(), mirrorCmd(), warmupCmd(), purgeCmd(), migrateCmd(), mountHelperCmd(), s3Cmd())
	group("limit", "Limit users and tenants:", quotaCmd(), volumeCmd(), rateCmd())
	group("run", "Run and manage daemons:", monCmd(), osd, mdsCmd(), reportExitCmd(), pg, poolCmd(),
		fs, authCmd(), encryptionCmd(), csiCmd(), monWords("blocklist", "Manage fenced clients and daemons", blocklistWords))
	group("see", "Inspect a cluster:", statusCmd(), healthCmd(), eventsCmd(), auditCmd(), dfCmd(), topCmd(), dashboardCmd(), sessionsCmd(), capsCmd(), locksCmd(), whyCmd(), balanceCmd(), traceCmd(), daemonCmd(), metricsCmd(), versionsCmd(), configCmd(), versionCmd())
	group("check", "Check a file system:", fsckCmd(), damageCmd(), lockcertCmd(), benchCmd())
	cmd.AddCommand(lockcertWorkerCmd(), reportDeadMountCmd(), finishMountsCmd(), manPagesCmd(), kubeCmd(), checkSettingsCmd())
	addDirectFlags(cmd)
	answerVersionFlag(cmd)
	explainArgs(cmd)
	setUpHelp(cmd)
	checkFlags(cmd)
	return cmd
}

// explainArgs makes every verb that is given too few or too many words say which it wants.
func explainArgs(cmd *cobra.Command) {
	if check := cmd.Args; check != nil {
		cmd.Args = func(c *cobra.Command, args []string) error {
			if check(c, args) == nil {
				return nil
			}
			for n := len(args) - 1; n >= 0; n-- {
				if check(c, args[:n]) == nil {
					return fmt.Errorf("the word %.80q is unexpected: say `%s` (--help tells more)", args[n], synopsis(c))
				}
			}
			return fmt.Errorf("say `%s` (--help tells more)", synopsis(c))
		}
	}
	if cmd.HasParent() && cmd.HasSubCommands() && !needsArgs(cmd) {
		explainVerbs(cmd)
	}
	for _, c := range cmd.Commands() {
		explainArgs(c)
	}
}

func needsArgs(cmd *cobra.Command) bool { return cmd.ValidateArgs(nil) != nil }

// explainVerbs makes a verb that has others below it refuse a word that is none of them.
func explainVerbs(cmd *cobra.Command) {
	var known []string
	for _, c := range cmd.Commands() {
		if !c.Hidden {
			known = append(known, c.Name())
		}
	}
	run := cmd.RunE
	cmd.Args = cobra.ArbitraryArgs
	cmd.RunE = func(c *cobra.Command, args []string) error {
		switch {
		case len(args) > 0:
			return fmt.Errorf("`%s` has no %q; it has %s (--help tells more)", c.CommandPath(), args[0], strings.Join(known, ", "))
		case run != nil:
			return run(c, args)
		}
		return c.Help()
	}
}

// confFlags are the flags of every verb that talks to a cluster.
type confFlags struct {
	path string
	over conf.Overrides
}

func (f *confFlags) add(cmd *cobra.Command, knobs ...string) {
	cmd.Flags().StringVar(&f.path, "conf", "", confHelp)
	f.over.Flags(cmd.Flags(), knobs...)
}

func (f *confFlags) load() (*conf.Config, error) {
	path := conf.Find(f.path)
	c, err := conf.Load(path)
	if err == nil {
		err = dev.CheckSeededBugs(c, path)
	}
	if err == nil {
		err = c.ApplyEnvironment(os.Getenv)
	}
	if err != nil {
		return nil, err
	}
	return c, f.over.Apply(c)
}

// tool loads the configuration and opens what a verb asks the cluster through.
func (f *confFlags) tool() (*connect.Env, error) {
	c, err := f.load()
	if err != nil {
		return nil, err
	}
	return connect.ToolEnv(c)
}

// later refuses a flag of a piece that is not built yet, unless it asks for what there is.
func later(cmd *cobra.Command, name string, only int, what string) {
	cmd.Flags().Int(name, only, fmt.Sprintf("must be %d; use dev up for %s", only, what))
	check := cmd.PreRunE
	cmd.PreRunE = func(c *cobra.Command, args []string) error {
		if n, _ := c.Flags().GetInt(name); n != only {
			return fmt.Errorf("--%s %d: %s are not built yet; only %d works so far", name, n, what, only)
		}
		if check != nil {
			return check(c, args)
		}
		return nil
	}
}

func configCmd() *cobra.Command {
	var f confFlags
	var docs bool
	cmd := &cobra.Command{Use: "config", Short: "Print this host's settings, or manage the cluster's", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if docs {
				fmt.Fprint(cmd.OutOrStdout(), conf.Docs())
				return nil
			}
			c, err := f.load()
			if err == nil {
				fmt.Fprint(cmd.OutOrStdout(), c.All())
			}
			return err
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&docs, "docs", false, "print the reference page as Markdown")
	cmd.AddCommand(clusterConfigCmds()...)
	return cmd
}

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/audit"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/direct"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func auditCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "audit", Short: "Record and show who deletes, renames and changes permissions",
		Long: "These commands need an admin key. Paths lie in a mount, unless --direct is given."}
	cmd.AddCommand(
		auditSwitchCmd("on DIR", "Record deletions, renames and permission changes in a tree", auditlog.On),
		auditSwitchCmd("off DIR", "Stop recording; the records stay", auditlog.Off),
		auditListCmd(), auditShowCmd())
	return cmd
}

// withAuditCluster completes a command that needs a connection.
func withAuditCluster(cmd *cobra.Command, run func(cluster *audit.Cluster, args []string) error) *cobra.Command {
	var f confFlags
	f.add(cmd)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		env, err := f.tool()
		if err != nil {
			return err
		}
		cluster, err := audit.Connect(cmd.Context(), env)
		if err != nil {
			return err
		}
		defer func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(cmd.Context()), audit.Patience)
			defer cancel()
			err = errors.Join(err, cluster.Close(ctx))
		}()
		return run(cluster, args)
	}
	return cmd
}

// withAuditTarget completes a command whose argument is a path. A command that takes something away follows
// no user's symbolic link.
func withAuditTarget(cmd *cobra.Command, takesAway bool, run func(*audit.Cluster, audit.Target) error) *cobra.Command {
	isDirect := cmd.Flags().Bool("direct", false, directHelp)
	cmd.Args = cobra.ExactArgs(1)
	return withAuditCluster(cmd, func(cluster *audit.Cluster, args []string) error {
		if *isDirect {
			if err := direct.CheckPath(args[0]); err != nil {
				return err
			}
		}
		target, err := cluster.Resolve(cmd.Context(), args[0], *isDirect)
		if err == nil && takesAway && !*isDirect {
			err = target.CheckTyped(args[0])
		}
		if err != nil {
			return fmt.Errorf("%s: %w", args[0], err)
		}
		return run(cluster, target)
	})
}

func auditListCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List the audited trees", Args: cobra.NoArgs}
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	return withAuditCluster(cmd, func(cluster *audit.Cluster, _ []string) error {
		roots, incomplete := cluster.Roots(cmd.Context())
		if *asJSON {
			return errors.Join(printJSON(cmd, roots), incomplete)
		}
		for _, root := range roots {
			if _, err := printable.Fprintf(cmd.OutOrStdout(), "%s\n", root.Path); err != nil {
				return err
			}
		}
		if len(roots) == 0 && incomplete == nil {
			cmd.PrintErrln("no directory is audited")
		}
		return incomplete
	})
}

var auditStates = map[string]string{
	auditlog.On:        "is audited",
	auditlog.Inherited: "is still audited, because a directory above it is",
	auditlog.Off:       "is not audited",
}

func auditSwitchCmd(use, short, value string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	return withAuditTarget(cmd, value == auditlog.Off, func(cluster *audit.Cluster, dir audit.Target) error {
		state, err := cluster.Set(cmd.Context(), dir, value)
		if err != nil {
			return fmt.Errorf("%s: %w", dir.Path, err)
		}
		if state != value {
			return fmt.Errorf("%s %s", printable.Escape(dir.Path), auditStates[state])
		}
		_, err = printable.Fprintf(cmd.OutOrStdout(), "%s %s\n", dir.Path, auditStates[state])
		return err
	})
}

func auditShowCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "show PATH", Short: "Show who has deleted, renamed or changed a path",
		Long: `Shows the records of PATH and of all that is below it, and the renames and deletions of the
directories above it, oldest first. PATH need not exist, and is followed back through renames. The records
have the paths of their time, within the file system.
Standard error says which records the log has dropped. Times are written as for capstan events.`}
	asJSON := cmd.Flags().Bool("json", false, "print a line of JSON for each record")
	since := cmd.Flags().String("since", "", "show records from this `time` on")
	user := cmd.Flags().String("user", "", "show only the records of this user's `name` or number")
	return withAuditTarget(cmd, false, func(cluster *audit.Cluster, target audit.Target) (err error) {
		report := audit.Report{Target: target, JSON: *asJSON, Out: cmd.OutOrStdout(), Note: func(text string) { cmd.PrintErrln(text) }}
		if *since != "" {
			if report.Since, err = inspect.ParseTime(*since, time.Now()); err != nil {
				return fmt.Errorf("--since: %w", err)
			}
		}
		if cmd.Flags().Changed("user") {
			uid, err := accounts.Users().ID(*user)
			if err != nil {
				return fmt.Errorf("--user: %w", err)
			}
			report.UID = &uid
		}
		return report.Print(cmd.Context(), cluster)
	})
}

package main

import (
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/quotas"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

func quotaCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "quota", Short: "Show and limit the usage of users, groups and directories",
		Long: "Paths lie in a mount, unless --direct is given. Changes need root, and other users see only their own usage."}
	cmd.AddCommand(quotaOnCmd(), quotaOffCmd(), quotaSetCmd(), quotaRemoveCmd(), quotaReportCmd(), quotaExportCmd(), quotaImportCmd())
	return cmd
}

func quotaOnCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "on DIR", Short: "Count usage by user and group", Args: cobra.ExactArgs(1),
		Long: "Existing files are counted in the background. The report shows the progress."}
	grace := cmd.Flags().String("grace", "", "`duration` for which a soft limit may be exceeded (at first 7d)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		name, value := wire.QuotaAccountingXattr, "1"
		if *grace != "" {
			if d, err := units.DurationWithUnit(*grace); err != nil {
				return fmt.Errorf("--grace: %w", err)
			} else if d < time.Second {
				return errors.New("--grace must be at least 1s")
			}
			if units.MayBeMonths(*grace) {
				warnf(cmd, "--grace %s means minutes, and not months", *grace)
			}
			name, value = wire.QuotaGraceXattr, *grace
		}
		change, err := beginQuotaChange(cmd, args[0])
		if err != nil {
			return err
		}
		if err := quotas.SetXattr(args[0], name, value); err != nil {
			return err
		}
		return change.printCounting()
	}
	return cmd
}

func quotaOffCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "off DIR", Short: "Stop counting usage by user and group", Args: cobra.ExactArgs(1)}
	force := cmd.Flags().Bool("force", false, "also delete the limits of users and groups")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		rows, err := quotas.Stored(args[0])
		if errors.Is(err, quotas.ErrNoAccounting) {
			if outer, unknown := quotas.OuterTree(args[0]); unknown == nil && outer != "" {
				return fmt.Errorf("%s is counted as a part of %s: turn that off, or change its limits", args[0], outer)
			}
		}
		switch {
		case *force: // also if the limits cannot be read
		case err != nil:
			return err
		case len(rows) > 0:
			return errors.New("that would delete the limits of users and groups: export them, and add --force")
		}
		if err := quotas.SetXattr(args[0], wire.QuotaAccountingXattr, "0"); err != nil {
			return err
		}
		_, err = printable.Fprintf(cmd.OutOrStdout(), "%s no longer counts or limits users and groups; %d had limits there\n", args[0], len(rows))
		return err
	}
	return cmd
}

// withOwner completes cmd with the flags that name an owner. Without any, run gets wire.Everyone.
func withOwner(cmd *cobra.Command, run func(dir string, owner wire.Owner) error) *cobra.Command {
	user := cmd.Flags().String(quotas.User, "", "`name` or number of a user")
	group := cmd.Flags().String(quotas.Group, "", "`name` or number of a group")
	fallback := cmd.Flags().Bool(quotas.DefaultUser, false, "each user without limits of their own, except root")
	exclusive(cmd, "a limit has one owner", quotas.User, quotas.Group, quotas.DefaultUser)
	exclusive(cmd, "a limit has one owner", quotas.Group, quotas.DefaultUser)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		owner := wire.Everyone
		switch {
		case cmd.Flags().Changed(quotas.User):
			owner, err = quotas.NewOwners().Parse(quotas.User, *user)
		case cmd.Flags().Changed(quotas.Group):
			owner, err = quotas.NewOwners().Parse(quotas.Group, *group)
		case *fallback:
			owner = wire.DefaultUser
		}
		if err != nil {
			return err
		}
		return run(args[0], owner)
	}
	return cmd
}

func quotaSetCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "set DIR", Short: "Limit a user, a group or the directory itself", Args: cobra.ExactArgs(1),
		Long: `A limit of 0 is none, and limits that are not given stay: a user keeps those of the default user as
they are now. Limiting a user or group turns accounting on for DIR.`}
	var limits quotas.Limits
	for i, help := range []string{sizeHelp, "limit on files and directories, as an `int` such as 2M",
		"`size` that may be exceeded only for the grace period", "the same for files and directories, as an `int`"} {
		cmd.Flags().StringVar(&limits[i], quotas.LimitNames[i], "", help)
	}
	return withOwner(cmd, func(dir string, owner wire.Owner) error {
		if limits == (quotas.Limits{}) {
			return errors.New("no limit is given: add one such as --bytes 10TiB or --files 2M")
		}
		warnOfBareSize(cmd, "--bytes", limits[0])
		warnOfBareSize(cmd, "--soft-bytes", limits[2])
		if owner == wire.Everyone {
			return setDirectoryQuota(cmd, dir, limits)
		}
		change, err := beginQuotaChange(cmd, dir)
		if err != nil {
			return err
		}
		row, err := change.tree.Present.Edited(owner, limits)
		if err != nil {
			return err
		}
		return change.store(row)
	})
}

func quotaRemoveCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "rm DIR", Short: "Remove the limits of a user, a group or the directory", Args: cobra.ExactArgs(1)}
	return withOwner(cmd, func(dir string, owner wire.Owner) error {
		if owner == wire.Everyone {
			return setDirectoryQuota(cmd, dir, quotas.Limits{"0", "0"})
		}
		if _, err := quotas.Stored(dir); err != nil {
			return err
		}
		change, err := beginQuotaChange(cmd, dir)
		if err != nil {
			return err
		}
		change.removes = true
		old := change.tree.Present.Applying(owner)
		if err := change.store(wire.OwnerQuota{Owner: owner}); err != nil {
			return err
		}
		if !old.Own {
			warnf(cmd, "%s had no limits of its own there", quotas.NewOwners().Describe(owner))
		}
		return nil
	})
}

func quotaExportCmd() *cobra.Command {
	return &cobra.Command{Use: "export DIR", Short: "Print the limits of users and groups as CSV", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			rows, err := quotas.Stored(args[0])
			if err != nil {
				return err
			}
			return quotas.Export(cmd.OutOrStdout(), rows)
		}}
}

func quotaImportCmd() *cobra.Command {
	var dryRun bool
	cmd := &cobra.Command{Use: "import DIR FILE", Short: "Set the limits that a CSV file lists", Args: cobra.ExactArgs(2),
		Long: `The file has the columns of quota export, in any order. An empty cell keeps a limit, and 0 removes it.
Other users and groups keep their limits. A file with an error changes nothing.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			change, err := beginQuotaChange(cmd, args[0])
			if err != nil {
				return err
			}
			file, err := quotas.ReadImport(args[1], change.tree.Present)
			if err != nil {
				return err
			}
			for _, heading := range file.Ignored {
				cmd.PrintErrf("warning: the column %.64q is ignored\n", heading)
			}
			return change.storeImport(file.Rows, dryRun)
		}}
	cmd.Flags().BoolVarP(&dryRun, "dry-run", "n", false, "only print the limits that would change")
	return cmd
}

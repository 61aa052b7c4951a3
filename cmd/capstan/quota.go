package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/quotas"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

func quotaCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "quota", Short: "Show and limit the usage of users, groups and directories",
		Long: "All paths lie in a mount. Changes need root, and other users see only their own usage."}
	cmd.AddCommand(quotaOnCmd(), quotaOffCmd(), quotaSetCmd(), quotaRemoveCmd(), quotaReportCmd(), quotaExportCmd(), quotaImportCmd())
	return cmd
}

func quotaOnCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "on DIR", Short: "Count usage by user and group", Args: cobra.ExactArgs(1),
		Long: "Existing files are counted in the background. The report shows the progress."}
	grace := cmd.Flags().String("grace", "", "`duration` for which a soft limit may be exceeded (at first 7d)")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if *grace == "" {
			return quotas.SetXattr(args[0], wire.QuotaAccountingXattr, "1")
		}
		if d, err := units.DurationWithUnit(*grace); err != nil {
			return fmt.Errorf("--grace: %w", err)
		} else if d < time.Second {
			return errors.New("--grace must be at least 1s")
		}
		return quotas.SetXattr(args[0], wire.QuotaGraceXattr, *grace)
	}
	return cmd
}

func quotaOffCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "off DIR", Short: "Stop counting usage by user and group", Args: cobra.ExactArgs(1)}
	force := cmd.Flags().Bool("force", false, "also delete the limits of users and groups")
	cmd.RunE = func(_ *cobra.Command, args []string) error {
		if !*force {
			if rows, err := quotas.Stored(args[0]); err != nil {
				return err
			} else if len(rows) > 0 {
				return errors.New("that would delete the limits of users and groups: export them, and add --force")
			}
		}
		return quotas.SetXattr(args[0], wire.QuotaAccountingXattr, "0")
	}
	return cmd
}

// withOwner completes cmd with the flags that name an owner. Without any, run gets wire.Everyone.
func withOwner(cmd *cobra.Command, run func(dir string, owner wire.Owner) error) *cobra.Command {
	user := cmd.Flags().String(quotas.User, "", "`name` or number of a user")
	group := cmd.Flags().String(quotas.Group, "", "`name` or number of a group")
	fallback := cmd.Flags().Bool(quotas.DefaultUser, false, "each user without limits of their own, except root")
	cmd.MarkFlagsMutuallyExclusive(quotas.User, quotas.Group, quotas.DefaultUser)
	cmd.RunE = func(cmd *cobra.Command, args []string) (err error) {
		owner := wire.Everyone
		switch {
		case cmd.Flags().Changed(quotas.User):
			owner, err = quotas.ParseOwner(quotas.User, *user)
		case cmd.Flags().Changed(quotas.Group):
			owner, err = quotas.ParseOwner(quotas.Group, *group)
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
		Long: "A limit of 0 is none, and limits that are not given stay. Limiting a user or group\nturns accounting on for DIR."}
	var limits quotas.Limits
	for i, help := range []string{sizeHelp, "limit on files and directories, as an `int` such as 2M",
		"`size` that may be exceeded only for the grace period", "the same for files and directories, as an `int`"} {
		cmd.Flags().StringVar(&limits[i], quotas.LimitNames[i], "", help)
	}
	return withOwner(cmd, func(dir string, owner wire.Owner) error {
		if limits == (quotas.Limits{}) {
			return errors.New("no limit is given: add one such as --bytes 10TiB or --files 2M")
		} else if owner == wire.Everyone {
			return quotas.SetDirectory(dir, limits)
		}
		return quotas.SetOwner(dir, owner, limits)
	})
}

func quotaRemoveCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "rm DIR", Short: "Remove the limits of a user, a group or the directory", Args: cobra.ExactArgs(1)}
	return withOwner(cmd, func(dir string, owner wire.Owner) error {
		if owner == wire.Everyone {
			return quotas.SetDirectory(dir, quotas.Limits{"0", "0"})
		}
		if _, err := quotas.Stored(dir); err != nil {
			return err
		}
		return quotas.Store(dir, []wire.OwnerQuota{{Owner: owner}})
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
	return &cobra.Command{Use: "import DIR FILE", Short: "Set the limits that a CSV file lists", Args: cobra.ExactArgs(2),
		Long: "Other users and groups keep their limits. A file with an error changes nothing.",
		RunE: func(_ *cobra.Command, args []string) error {
			f, err := os.Open(args[1])
			if err != nil {
				return err
			}
			rows, err := quotas.Parse(f)
			if err := errors.Join(err, f.Close()); err != nil {
				return fmt.Errorf("%s: %w", args[1], err)
			}
			return quotas.Store(args[0], rows)
		}}
}

package main

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// The verbs and flags of encryption that need no running cluster.

const (
	secretHelp       = "encrypt with the secret from this source: file:PATH or command:COMMAND"
	secretOfToolHelp = "source of the secret (default: that of this host's server)"
)

// secretFlag adds --secret-from. An empty value is refused: an unset variable must not turn encryption
// off. The flag is checked late, because pflag's error would repeat a misplaced secret.
func secretFlag(cmd *cobra.Command, source *secret.Source, help string) {
	cmd.Flags().StringVar((*string)(source), "secret-from", "", help)
	earlier := cmd.PreRunE
	cmd.PreRunE = func(c *cobra.Command, args []string) error {
		if err := source.Check(); err != nil && c.Flags().Changed("secret-from") {
			return fmt.Errorf("--secret-from: %w", err)
		}
		if earlier != nil {
			return earlier(c, args)
		}
		return nil
	}
}

// sourceNear finds the source for a daemon's data directory: the given one, that of the server above
// the directory, or that of the server whose configuration is the default.
func sourceNear(dir string, given secret.Source) func() (secret.Source, error) {
	return func() (secret.Source, error) {
		if given != "" {
			return given, nil
		}
		for _, host := range []string{filepath.Join(dir, ".."), filepath.Dir(conf.Find("")), conf.ServerDir} {
			if source, err := encryption.HostSource(host); err != nil || source != "" {
				return source, err
			}
		}
		return "", errors.New("say with --secret-from where its secret is")
	}
}

func unlockCmd() *cobra.Command {
	var source secret.Source
	cmd := &cobra.Command{Use: "unlock DIR", Short: "Make a stopped server's configuration readable", Args: cobra.ExactArgs(1),
		Long: `Unlocks the configuration in a server's directory until the next reboot, for commands
that run while the server does not. It does nothing if the server is not encrypted.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := os.Lstat(filepath.Join(args[0], "capstan.conf")); err != nil {
				return fmt.Errorf("%s is not a server's directory: %w", args[0], err)
			}
			return encryption.UnlockHost(cmd.Context(), args[0], source)
		}}
	secretFlag(cmd, &source, secretOfToolHelp)
	return cmd
}

func destroyCmd() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{Use: "destroy DIR", Short: "Destroy the key of a stopped OSD or monitor", Args: cobra.ExactArgs(1),
		Long: `Overwrites the key in a daemon's data directory, so that nobody can read its data again.
Then it empties the directory and blanks the daemon's raw disk. It does not ask whether
the cluster needs that data. Without --yes it only says whose key it is.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			meta, err := datadir.ReadMeta(args[0])
			if err != nil {
				return fmt.Errorf("%s is not a daemon's data directory: %w", args[0], err)
			}
			if !yes {
				return fmt.Errorf("%s holds %s of cluster %s; add --yes to destroy its key, and with it all its data", args[0], meta.Name, meta.Cluster)
			}
			if err := encryption.Destroy(args[0]); err != nil {
				return err
			}
			_, err = printable.Fprintf(cmd.OutOrStdout(), "destroyed the key of %s, and emptied %s\n", meta.Name, args[0])
			return err
		}}
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm that the data may be destroyed")
	return cmd
}

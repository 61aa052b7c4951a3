package main

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/secret"
	"github.com/capstan-fs/capstan/osd/server/store"
)

// osdFsckCmd reads an OSD's store while the OSD is stopped.
func osdFsckCmd() *cobra.Command {
	var asJSON bool
	var source secret.Source
	cmd := &cobra.Command{Use: "fsck DIR", Short: "Check the store of a stopped OSD", Args: cobra.ExactArgs(1),
		Long: `Verifies the database, log and every block in the data directory of a stopped OSD,
without changing them. Exits with 1 on damage. Damaged blocks heal from replicas when
read or scrubbed. For a damaged database or log, restart the OSD on an empty directory.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			release, err := encryption.UnlockStore(cmd.Context(), args[0], sourceNear(args[0], source))
			if err != nil {
				return err
			}
			c, err := store.FsckIn(args[0])
			if err = errors.Join(err, release()); err != nil {
				return err
			}
			out := cmd.OutOrStdout()
			if asJSON {
				if err := printJSON(cmd, c); err != nil {
					return err
				}
			} else {
				for _, f := range c.Findings {
					where := ""
					if f.PG != "" {
						where = "pg " + f.PG + " "
					}
					if f.Object != "" {
						where += fmt.Sprintf("object %q at %d ", f.Object, f.Off)
					}
					if _, err := printable.Fprintf(out, "%s: %s: %s%s\n", f.File, f.Kind, where, f.Text); err != nil {
						return err
					}
				}
				if more := c.Found - len(c.Findings); more > 0 {
					fmt.Fprintf(out, "and %d more\n", more)
				}
				if do := c.Do(); do != "" {
					fmt.Fprintf(out, "→ %s\n", do)
				}
				fmt.Fprintf(out, "%s (%s): %d PGs, %d objects, %d omap pairs, %d log entries, %d records in the log; %d of %d MiB in use; %d findings\n",
					c.Owner, c.UUID, c.PGs, c.Objects, c.Pairs, c.Entries, c.Records, c.Used>>20, c.Bytes>>20, c.Found)
			}
			if c.Found > 0 {
				return fmt.Errorf("store %s: %d findings", c.Dir, c.Found)
			}
			return nil
		}}
	secretFlag(cmd, &source, secretOfToolHelp)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

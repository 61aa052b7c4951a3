package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
)

// osdRemoveCmd forgets an OSD, once its disk cannot have the best copy of anything.
func osdRemoveCmd() *cobra.Command {
	var f confFlags
	var force, asJSON bool
	cmd := &cobra.Command{Use: "rm ID", Short: "Remove a stopped, drained OSD", Args: cobra.ExactArgs(1),
		Long: `Waits until all data that has moved or was rebuilt has been read back, and then removes the
OSD. Fails if some data has no good copy, which this OSD's disk may have.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			id := strings.TrimPrefix(args[0], "osd.")
			if !force {
				err := repair.WaitRemovable(cmd.Context(), env, id, func(waitsFor string) { cmd.PrintErrln(waitsFor) })
				if err != nil {
					return err
				}
			}
			v, err := env.MonCommand(cmd.Context(), "osd", "rm", args[0])
			if err != nil {
				return err
			}
			if asJSON {
				return show(cmd, v, true)
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "osd.%[1]s is forgotten; delete its directory or wipe its device, "+
				"or it joins again with `capstan osd --id %[1]s`\n", id)
			return err
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&force, "force", false, "do not wait or check, because the disk is dead")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
)

// osdReadmitCmd chooses the monitors' history for an OSD that has refused it.
func osdReadmitCmd() *cobra.Command {
	var f confFlags
	var yes, force bool
	cmd := &cobra.Command{Use: "readmit ID", Short: "Take back an OSD that has refused the map", Args: cobra.ExactArgs(1),
		Long: `For an OSD that has run under a monitor from an old image. The writes that were made under that
monitor are lost. The OSD keeps its shards, and its replicas are refilled from the other OSDs.
If the present monitors are the ones that have gone back, use "capstan mon restore" instead.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			id := strings.TrimPrefix(args[0], "osd.")
			if !yes {
				return fmt.Errorf("this gives up the writes that osd.%s has taken under other monitors: read `capstan health`, and add --yes", id)
			}
			env, err := f.tool()
			if err != nil {
				return err
			}
			words := []string{"osd", "readmit", args[0]}
			if force {
				words = append(words, "force")
			}
			if _, err := env.MonCommand(cmd.Context(), words...); err != nil {
				return err
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "osd.%s joins at its next start, which its server makes by itself; "+
				"`capstan status` shows how far it is refilled\n", id)
			return err
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&yes, "yes", false, "give up the writes of the OSD's history")
	cmd.Flags().BoolVar(&force, "force", false, "readmit more holders of shards than a pool can spare")
	return cmd
}

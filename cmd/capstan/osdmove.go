package main

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dev"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
)

// osdDrainCmd moves everything off an OSD and waits until it is gone.
func osdDrainCmd() *cobra.Command {
	var f confFlags
	var noWait, asJSON bool
	cmd := &cobra.Command{Use: "drain ID", Short: "Move all data off an OSD before removing it", Args: cobra.ExactArgs(1),
		Long: `Moves all data off an OSD and waits until no PG needs it. Fails if too few hosts would
remain. To undo it, run osd in.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			if _, err := env.MonCommand(cmd.Context(), "osd", "drain", args[0]); err != nil {
				return err
			}
			id := strings.TrimPrefix(args[0], "osd.")
			if noWait {
				return nil
			}
			out := cmd.ErrOrStderr()
			err = repair.WaitDrained(cmd.Context(), env, id, func(left int, waited time.Duration) {
				fmt.Fprintf(out, "%4.0f s: %d PGs are still on osd.%s\n", waited.Seconds(), left, id)
			})
			if err != nil {
				return err
			}
			if err := repair.WaitReadBack(cmd.Context(), env, id, func(waitsFor string) { cmd.PrintErrln(waitsFor) }); err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd, map[string]any{"osd": id, "safe": true})
			}
			fmt.Fprintf(cmd.OutOrStdout(), "osd.%s holds nothing any more: it is safe to stop it, and then to `capstan osd rm %s`\n", id, id)
			return nil
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&noWait, "no-wait", false, "return without waiting for completion")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

// osdAddCmd adds an OSD to a dev cluster, or says how it is done elsewhere.
func osdAddCmd() *cobra.Command {
	var f confFlags
	var dir string
	var asJSON bool
	cmd := &cobra.Command{Use: "add", Short: "Add an OSD to a dev cluster, or print the next free id", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if dir != "" {
				name, err := dev.AddOSD(cmd.Context(), dir)
				switch {
				case err != nil:
					return err
				case asJSON:
					return printJSON(cmd, map[string]any{"osd": strings.TrimPrefix(name, "osd."), "up": true})
				}
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "%s is up; its share of the data moves there by itself, `capstan status` shows how far\n", name)
				return err
			}
			env, err := f.tool()
			if err != nil {
				return err
			}
			id, err := env.FreeOSD(cmd.Context())
			if err != nil {
				return err
			}
			do := fmt.Sprintf("capstan osd --id %d --data DIR", id)
			if asJSON {
				return printJSON(cmd, map[string]any{"osd": strconv.Itoa(id), "up": false, "do": do})
			}
			_, err = fmt.Fprintf(cmd.OutOrStdout(), "on its host, with this cluster's configuration:\n  %s [--osd-host HOST] [--osd-class ssd]\n", do)
			return err
		}}
	f.add(cmd)
	cmd.Flags().StringVar(&dir, "dir", "", "start the OSD in the dev cluster in this `directory`")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

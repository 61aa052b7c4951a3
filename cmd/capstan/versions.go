package main

import (
	"encoding/json"

	"github.com/spf13/cobra"
)

func versionsCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "versions", Short: "Show which daemons and mounts need an upgrade", Args: cobra.NoArgs,
		RunE: w.run(func(cmd *cobra.Command, _ []string) error {
			list, err := w.admin.Versions(cmd.Context())
			if err != nil {
				return err
			}
			b, err := json.Marshal(list)
			if err != nil {
				return err
			}
			return show(cmd, b, w.json)
		})}
	w.add(cmd)
	return cmd
}

package main

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func setAddressCmd() *cobra.Command {
	var dir string
	var asJSON bool
	cmd := &cobra.Command{Use: "set-address HOST[:PORT]", Short: "Change the address of this host's stopped server", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			change, err := node.SetAddress(cmd.Context(), dir, args[0])
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd, change)
			}
			text := fmt.Sprintf("%s has the address %s; start it now\n", change.Server, change.New)
			if !change.Registered {
				text += "No quorum of other monitors answered, so the server tells them when it starts.\n"
			}
			if !change.Registered && change.Monitor {
				text += fmt.Sprintf("On hosts that know no other monitor, put %s into mon_addrs in place of %s.\n", change.New, change.Old)
			}
			_, err = fmt.Fprint(cmd.OutOrStdout(), text)
			return err
		}}
	cmd.Flags().StringVar(&dir, "dir", conf.ServerDir, "`directory` given to init or join")
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

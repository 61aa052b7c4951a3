package main

import (
	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
)

func finishMountsCmd() *cobra.Command {
	return &cobra.Command{Use: localmount.ShutdownVerb, Hidden: true, Args: cobra.NoArgs,
		Short: "Flush and unmount all mounts; systemd runs this at shutdown",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if !localmount.SystemIsStopping(cmd.Context()) {
				cmd.PrintErrln("the host is not shutting down, so the mounts stay")
				return nil
			}
			return localmount.FinishAll(cmd.Context(), func(err error) { cmd.PrintErrln("warning:", err) })
		}}
}

package main

import (
	"context"
	"os/signal"
	"syscall"

	"github.com/spf13/cobra"
)

// surviveLostOutput lets a command clean up and record what it has done when nobody reads its output any more.
// A write to a closed pipe then fails, and a hangup stops the command as Ctrl-C does, except under nohup.
func surviveLostOutput(cmd *cobra.Command) context.CancelFunc {
	signal.Ignore(syscall.SIGPIPE)
	if signal.Ignored(syscall.SIGHUP) {
		return func() {}
	}
	ctx, stop := signal.NotifyContext(cmd.Context(), syscall.SIGHUP)
	cmd.SetContext(ctx)
	return stop
}

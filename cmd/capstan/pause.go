package main

import (
	"errors"
	"os"
	"time"

	"github.com/spf13/cobra"
)

const timeToStop = 10 * time.Second

// warnAndPause warns of a step that cannot be undone and may be a slip. At a terminal it then leaves time for Ctrl-C.
// It asks nothing, since a script may run at a terminal too.
func warnAndPause(cmd *cobra.Command, harm, toSkip string) error {
	warnf(cmd, "%s", harm)
	terminal, noTerminal := os.Open("/dev/tty") // the output may go through tee
	if noTerminal != nil || terminal.Close() != nil {
		return nil
	}
	cmd.PrintErrf("going on in %v; press Ctrl-C to stop, or %s to skip this wait\n", timeToStop, toSkip)
	select {
	case <-time.After(timeToStop):
		return nil
	case <-cmd.Context().Done():
		return errors.New("interrupted, so nothing was done")
	}
}

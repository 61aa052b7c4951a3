package main

import (
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"
)

const timeToStop = 10 * time.Second

// warnAndPause warns of a step that cannot be undone and may be a slip. In the foreground of a terminal it then
// leaves time for Ctrl-C. It asks nothing, since a script may run at a terminal too.
func warnAndPause(cmd *cobra.Command, harm, toSkip string) (err error) {
	warnf(cmd, "%s", harm)
	terminal, noTerminal := os.OpenFile("/dev/tty", os.O_WRONLY, 0) // the output may go through tee
	if noTerminal != nil {
		return nil
	}
	defer func() { err = errors.Join(err, terminal.Close()) }()
	if !isInForeground(terminal) && os.Getenv("SUDO_USER") == "" { // sudo runs a piped command in the background, and relays Ctrl-C
		return nil
	}
	offer := fmt.Sprintf("capstan goes on in %v despite its warning; press Ctrl-C to stop, or %s to skip this wait", timeToStop, toSkip)
	if _, err := fmt.Fprintln(terminal, offer); err != nil {
		return err
	}
	select {
	case <-time.After(timeToStop):
		return nil
	case <-cmd.Context().Done():
		return errors.New("interrupted, so nothing was done")
	}
}

func isInForeground(terminal *os.File) bool {
	group, err := unix.IoctlGetInt(int(terminal.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

package main

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
)

func umountCmd() *cobra.Command {
	var lazy, force bool
	cmd := &cobra.Command{Use: "umount MOUNTPOINT", Short: "Unmount the file system", Args: cobra.ExactArgs(1),
		Long: `Makes all changes durable and unmounts. If changes were lost and nobody has accepted that, it
unmounts all the same, lists them and exits with 1. It also exits with 1 if the mount's process has died.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			u := unmounter{cmd: cmd, dir: args[0]}
			switch {
			case force:
				return localmount.Unmount(u.dir, localmount.Force)
			case lazy:
				return u.result(u.unmount(localmount.Lazy))
			}
			return u.result(localmount.FlushAround(cmd.Context(), u.dir, u.warn, func() error { return u.unmount(localmount.Normal) }))
		}}
	cmd.Flags().BoolVar(&lazy, "lazy", false, "detach now and finish at the last close")
	cmd.Flags().BoolVar(&force, "force", false, "abort a hung mount, losing unwritten data")
	return cmd
}

// An unmounter keeps what the user must know after the mount has gone.
type unmounter struct {
	cmd       *cobra.Command
	dir       string
	point     string
	report    client.LossReport
	unflushed bool
}

func (u *unmounter) warn(err error) {
	u.cmd.PrintErrln("warning:", err)
	u.unflushed = true
}

// unmount first asks for the losses.
func (u *unmounter) unmount(how localmount.UnmountMode) error {
	if m, err := localmount.At(u.dir); err == nil && m != nil {
		u.point = m.Point
		switch u.report, err = askLosses(u.cmd.Context(), m); {
		case err == nil || u.unflushed:
		case errors.Is(err, context.DeadlineExceeded):
			u.warn(fmt.Errorf("the mount does not say what it has lost: %w", err))
		case m.IsDead():
			u.warn(localmount.ErrDead)
		}
	}
	return localmount.Unmount(u.dir, how)
}

func (u *unmounter) result(err error) error {
	switch {
	case err != nil:
		return err
	case u.report.Pending > 0:
		listed := slices.DeleteFunc(u.report.Losses, func(l client.Loss) bool { return !l.FailsSync })
		lost := fmt.Errorf("%s is unmounted, but changes were lost (%d in all); the mount's log has each", u.point, u.report.Pending)
		return errors.Join(printLossTable(u.cmd.OutOrStdout(), u.point, listed), lost)
	case u.unflushed:
		return fmt.Errorf("%s is unmounted, but its last changes may be lost", u.dir)
	}
	return nil
}

package main

import (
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
unmounts all the same, lists them and exits with 1.`,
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
	losses    []client.Loss
	unflushed bool
}

func (u *unmounter) warn(err error) {
	u.cmd.PrintErrln("warning:", err)
	u.unflushed = true
}

// unmount first asks for the losses. A mount that does not answer is unmounted without them.
func (u *unmounter) unmount(how localmount.UnmountMode) error {
	var report client.LossReport
	m, err := localmount.At(u.dir)
	if err == nil && m != nil && localmount.Ask(u.cmd.Context(), localmount.ControlSocket(m.Dev), "lost", &report) == nil {
		u.point = m.Point
		u.losses = slices.DeleteFunc(report.Losses, func(l client.Loss) bool { return !l.FailsSync })
	}
	return localmount.Unmount(u.dir, how)
}

func (u *unmounter) result(err error) error {
	switch {
	case err != nil:
		return err
	case len(u.losses) > 0:
		lost := fmt.Errorf("%s is unmounted, but the listed changes were lost", u.point)
		return errors.Join(printLossTable(u.cmd.OutOrStdout(), u.point, u.losses), lost)
	case u.unflushed:
		return fmt.Errorf("%s is unmounted, but its last changes may be lost", u.dir)
	}
	return nil
}

package main

import (
	"errors"
	"fmt"
	"os"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
)

func osdWipeCmd() *cobra.Command {
	var yes bool
	cmd := &cobra.Command{Use: "wipe DEVICE", Short: "Destroy a disk's content so that an OSD can take it", Args: cobra.ExactArgs(1),
		Long: `Zeroes the parts of a block device that a new OSD checks, about 1 GiB. This is no secure
erase. Without --yes it only says what the device holds. A device in use is refused.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			d, err := blockdev.Open(args[0], os.O_RDWR|os.O_EXCL)
			if err != nil {
				return err
			}
			content, err := d.Content()
			if content != "" && !yes {
				err = fmt.Errorf("%s holds %s; add --yes to destroy it", args[0], content)
			} else if content != "" {
				err = d.Wipe()
			}
			if err = errors.Join(err, d.Close()); err == nil {
				_, err = fmt.Fprintln(cmd.OutOrStdout(), args[0], "is blank")
			}
			return err
		}}
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm that the content may be destroyed")
	return cmd
}

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/internal/app/cluster/monbackup"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func monBackupCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "backup FILE", Short: "Save the monitors' maps and keys", Args: cobra.ExactArgs(1),
		Long: "Saves the monitors' state. The file includes the key of the cluster's CA: keep it secret.\n" +
			"An encrypted cluster seals the file with its secret. With the name -, it goes to standard output.",
		RunE: w.run(func(cmd *cobra.Command, args []string) error {
			var s monbackup.Summary
			var err error
			name, messages := args[0], cmd.OutOrStdout()
			if name == "-" {
				name, messages = "standard output", cmd.ErrOrStderr()
				s, err = monbackup.Print(cmd.Context(), w.admin, cmd.OutOrStdout())
			} else {
				s, err = monbackup.Save(cmd.Context(), w.admin, name)
			}
			if err != nil {
				return err
			}
			sealed := ""
			if s.Secret != "" {
				sealed = ", sealed with the secret " + s.Secret
			}
			_, err = printable.Fprintf(messages, "saved epoch %d of cluster %s to %s%s\n", s.Epoch, s.Cluster, name, sealed)
			return err
		})}
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
	return cmd
}

func monRestoreCmd() *cobra.Command {
	var f confFlags
	var o repair.RestoreOptions
	cmd := &cobra.Command{Use: "restore FILE --data DIR", Short: "Rebuild a monitor after the quorum is lost", Args: cobra.ExactArgs(1),
		Long: `Fills an empty data directory from a backup and from the newest maps that the OSDs hold.
All monitors must be stopped. See docs/guides/backup.md.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			o.Backup, o.Data = args[0], cmp.Or(o.Data, env.Conf.MonData)
			if o.Data == "" {
				return errors.New("mon restore: name the monitor's data directory with --data")
			}
			if name, ok := strings.CutPrefix(filepath.Base(o.Data), "mon."); ok && o.Name == "" {
				o.Name = name
			}
			o.Name = cmp.Or(o.Name, "a")
			state, missing, err := repair.RestoreMonitor(cmd.Context(), env, o)
			if err != nil {
				return err
			}
			text := fmt.Sprintf("restored mon.%s at epoch %d; start it, then any other monitors on empty directories\n", o.Name, state.OSD.Epoch)
			if len(missing) > 0 {
				text += fmt.Sprintf("warning: writes that only %s had are lost; run `capstan fsck`\n", strings.Join(missing, ", "))
			}
			for _, id := range state.OSD.OSDIDs() {
				if state.OSD.OSDs[id].Readmitted() {
					text += fmt.Sprintf("warning: osd.%d has run under other monitors, and gives up those writes when it starts\n", id)
				}
			}
			if state.Keys != nil {
				text += "keys are as in the backup: revoke again those revoked since, and replace those created since\n"
			}
			_, err = io.WriteString(cmd.OutOrStdout(), text)
			return err
		}}
	f.add(cmd, "secret_from")
	cmd.Flags().StringVar(&o.Data, "data", "", "data `directory` to fill (default: setting mon_data)")
	cmd.Flags().StringVar(&o.Name, "name", "", "monitor name (default: NAME of a directory mon.NAME, or a)")
	cmd.Flags().StringSliceVar(&o.Maps, "maps", nil, "`list` of maps files of OSDs that cannot be asked")
	cmd.Flags().StringSliceVar(&o.Without, "without", nil, "`list` of OSDs whose maps may be missing")
	cmd.Flags().BoolVar(&o.Force, "force", false, "readmit more holders of shards than a pool can spare")
	return cmd
}

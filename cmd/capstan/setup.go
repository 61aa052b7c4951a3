package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/node"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/netaddr"
	"github.com/capstan-fs/capstan/mon"
)

const osdHelp = "`directory` or block device for an OSD; repeatable, remembered"

const osdDBHelp = "`directory` for a raw OSD's log and database, given as DEVICE=DIR; remembered"

func setupFlags(cmd *cobra.Command, o *node.Setup) {
	cmd.Flags().StringVar(&o.Dir, "dir", conf.ServerDir, "`directory` for this host's configuration and state")
	cmd.Flags().StringVar(&o.Name, "name", "", "`name` of this host in the cluster (default: its host name)")
	cmd.Flags().StringVar(&o.Advertise, "advertise", "", "`address` at which other hosts reach this server: HOST or HOST:PORT")
	cmd.Flags().StringArrayVar(&o.OSDs, "osd", nil, osdHelp)
	cmd.Flags().StringArrayVar(&o.OSDDBs, "osd-db", nil, osdDBHelp)
	secretFlag(cmd, &o.SecretFrom, secretHelp)
}

func initCmd() *cobra.Command {
	var o node.Setup
	var ttl time.Duration
	cmd := &cobra.Command{Use: "init --advertise HOST", Short: "Create a cluster and print a join token", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if o.Advertise == "" {
				return errors.New("give --advertise HOST, the address at which other hosts reach this server")
			}
			token, err := node.Init(cmd.Context(), o, ttl)
			if err != nil {
				return err
			}
			cmd.PrintErrf("Created a cluster. Its admin key is in %s.\nStart it with: capstan server --dir %s\n"+
				"Other servers join with this token, which expires in %v:\n", o.ConfPath(), printable.Word(o.Dir), units.Interval(ttl))
			_, err = fmt.Fprintln(cmd.OutOrStdout(), token)
			return err
		}}
	setupFlags(cmd, &o)
	cmd.Flags().DurationVar(&ttl, "ttl", auth.DefaultTokenTTL, "lifetime of the join token")
	return cmd
}

func joinCmd() *cobra.Command {
	var o node.Setup
	cmd := &cobra.Command{Use: "join TOKEN", Short: "Enrol this host as a server or a client", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Client && (o.Advertise != "" || o.OSDs != nil || o.OSDDBs != nil) {
				return errors.New("--advertise and --osd are for servers, not for --client")
			}
			if o.Client && o.SecretFrom != "" {
				return errors.New("--secret-from is for servers: a client needs no secret")
			}
			if o.Client && !cmd.Flags().Changed("dir") {
				o.Dir = filepath.Dir(conf.SystemFile)
			}
			name, err := node.Join(cmd.Context(), o, args[0])
			switch {
			case err != nil:
			case o.Client:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "Joined as a client. Mount with: capstan mount --conf %s DIR\n", printable.Word(o.ConfPath()))
			default:
				_, err = fmt.Fprintf(cmd.OutOrStdout(), "Joined as server %s. Start it with: capstan server --dir %s\n", name, printable.Word(o.Dir))
			}
			return err
		}}
	setupFlags(cmd, &o)
	cmd.Flags().BoolVar(&o.Client, "client", false, "join only to mount; --dir defaults to "+filepath.Dir(conf.SystemFile))
	return cmd
}

func serverCmd() *cobra.Command {
	var o node.Options
	cmd := monWords("server", "Run this host's daemons, or manage servers", []word{
		{use: "ls", short: "List the servers", ask: []string{"server", "ls"}, print: printServers},
		{use: "rm NAME", short: "Remove a stopped server with its monitor, OSDs and keys", ask: []string{"server", "rm"}, args: 1, print: printRemoval},
	})
	cmd.AddCommand(maintenanceCmds()...)
	cmd.RunE = func(cmd *cobra.Command, _ []string) error { return node.Serve(cmd.Context(), o) }
	cmd.Flags().StringVar(&o.Dir, "dir", conf.ServerDir, "`directory` given to init or join")
	cmd.Flags().StringArrayVar(&o.OSDs, "osd", nil, osdHelp)
	cmd.Flags().StringArrayVar(&o.OSDDBs, "osd-db", nil, osdDBHelp)
	cmd.Flags().StringArrayVar(&o.ForgetOSDs, "forget-osd", nil, "`directory` or block device to stop using; its data stays")
	secretFlag(cmd, &o.SecretFrom, secretHelp)
	o.Settings.Flags(cmd.Flags(), "osd_size", "log_level", "metrics_listen")
	size := cmd.Flags().Lookup("osd-size")
	size.Usage, size.DefValue = "`size` of each OSD (default: 90 % of its file system)", ""
	return cmd
}

func printServers(out io.Writer, v json.RawMessage) error {
	var rows []mon.ServerRow
	if err := json.Unmarshal(v, &rows); err != nil {
		return err
	}
	text := "NAME\tADDRESS\tMONITOR\tOSDS\tUP\tKEY\tMAINTENANCE\n"
	for _, r := range rows {
		var ids []string
		for _, d := range r.Disks {
			ids = append(ids, fmt.Sprint(d.OSD))
		}
		text += fmt.Sprintf("%s\t%s\t%v\t%s\t%d\t%s\t%s\n", r.Name, netaddr.Host(r.Addr), r.Monitor, cmp.Or(strings.Join(ids, ","), "-"), r.OSDsUp, r.Key,
			maintenanceText(r.Maintenance))
	}
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	_, err := io.WriteString(w, text)
	return errors.Join(err, w.Flush())
}

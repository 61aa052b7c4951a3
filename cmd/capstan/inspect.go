package main

import (
	"encoding/json"
	"fmt"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/cluster"
	"github.com/capstan-fs/capstan/internal/conf"
)

// where finds the daemons of this machine: --dir, else beside the configuration file.
type where struct {
	dir, conf string
	json      bool
	num       int // of the rank
}

func (w *where) add(cmd *cobra.Command) {
	cmd.Flags().StringVar(&w.dir, "dir", "", "`directory` above the daemons' data (default: that of --conf)")
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
	cmd.Flags().BoolVar(&w.json, "json", false, "print JSON")
}

func (w *where) find() string {
	if w.dir != "" {
		return w.dir
	}
	return filepath.Dir(conf.Find(w.conf))
}

// addRank is add with a choice of rank.
func (w *where) addRank(cmd *cobra.Command) {
	w.add(cmd)
	cmd.Flags().IntVar(&w.num, "rank", 0, "metadata `rank` to query")
}

// rank asks the rank's daemon.
func (w *where) rank(cmd *cobra.Command, what string, args ...string) (json.RawMessage, error) {
	name, err := cluster.RankDaemon(cmd.Context(), w.find(), w.num)
	if err != nil {
		return nil, err
	}
	return cluster.CallDaemon(cmd.Context(), w.find(), name, what, args)
}

func sessionsCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "sessions", Short: "List a rank's client sessions", Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			v, err := w.rank(cmd, "sessions")
			if err != nil {
				return err
			}
			return show(cmd, v, w.json)
		}}
	w.addRank(cmd)
	return cmd
}

const pathHelp = "PATH is on a local mount or relative to the volume root. INO is an inode number."

func capsCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "caps PATH|INO", Short: "Show the caps issued on an inode", Args: cobra.ExactArgs(1), Long: `Shows the caps that each client holds, wants and has been asked to release.
` + pathHelp,
		RunE: func(cmd *cobra.Command, args []string) error { return w.ofInode(cmd, "caps", args[0]) }}
	w.addRanks(cmd)
	return cmd
}

// addRanks is add with a choice of one rank, where all are asked.
func (w *where) addRanks(cmd *cobra.Command) {
	w.add(cmd)
	cmd.Flags().IntVar(&w.num, "rank", allRanks, "query only this metadata `rank`")
	cmd.Flags().Lookup("rank").DefValue = "0" // not shown
}

const allRanks = -1

func (w *where) ofInode(cmd *cobra.Command, what, arg string) error {
	ino, err := cluster.InodeOf(arg)
	if err != nil {
		return err
	}
	var v json.RawMessage
	if w.num == allRanks {
		v, err = cluster.AskInode(cmd.Context(), w.find(), what, ino)
	} else {
		v, err = w.rank(cmd, what, ino)
	}
	if err != nil {
		return err
	}
	return show(cmd, v, w.json)
}

func whyCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "why [PATH|INO|PID|CLIENT:TID]", Short: "Explain what a blocked process is waiting for", Args: cobra.MaximumNArgs(1),
		Long: `Follows a wait from the blocked process through requests, locks and PGs to its cause.
Without an argument, shows all waits. A decimal number is a PID if that process exists.
` + pathHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			what := ""
			if len(args) == 1 {
				what = args[0]
			}
			c, err := cluster.Why(cmd.Context(), w.find(), what)
			if err != nil {
				return err
			}
			if w.json {
				return printJSON(cmd, c)
			}
			fmt.Fprint(cmd.OutOrStdout(), c.Text())
			return nil
		}}
	w.add(cmd)
	return cmd
}

func daemonCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "daemon NAME|MOUNTPOINT [COMMAND [ARG…]]", Short: "Send an admin command to a local daemon or mount",
		Long: `Sends COMMAND to the admin socket of a daemon (mon.a, osd.0, mds.a) or a mount. Without
COMMAND, lists the available commands.`, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "help"
			if len(args) > 1 {
				what = args[1]
			}
			v, err := cluster.CallDaemon(cmd.Context(), w.find(), args[0], what, args[min(2, len(args)):])
			if err != nil {
				return err
			}
			return show(cmd, v, w.json)
		}}
	w.add(cmd)
	return cmd
}

func syncCmd() *cobra.Command {
	var asJSON bool
	cmd := &cobra.Command{Use: "sync PATH", Short: "Make all writes through a mount durable", Args: cobra.ExactArgs(1),
		Long: `Returns once all earlier changes through the mount of PATH are durable. sync(1) is not
enough, because the kernel does not pass it to FUSE file systems.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := cluster.Sync(cmd.Context(), args[0])
			if err != nil || !asJSON {
				return err
			}
			return printJSON(cmd, v)
		}}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print how long it took, as JSON")
	return cmd
}

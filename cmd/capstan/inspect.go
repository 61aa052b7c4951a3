package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/inspect"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/why"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/shell/adminc"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mds"
)

// where holds the flags of a verb that sends admin commands.
type where struct {
	dir, conf string
	json      bool
	num       int            // of the rank
	direct    bool           // a path is one in the file system, even if it also lies on a mount
	follow    bool           // the verb keeps running, so its maps must follow the monitors
	admin     *adminc.Client // set by open
	env       *connect.Env   // set by open, if there is a configuration
}

func (w *where) add(cmd *cobra.Command) {
	w.addCluster(cmd)
	cmd.Flags().BoolVar(&w.json, "json", false, "print JSON")
}

// addDirect is for a verb that takes a path.
func (w *where) addDirect(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&w.direct, "direct", false, directHelp)
}

func (w *where) paths() inspect.Paths { return inspect.Paths{Direct: w.direct} }

// addCluster is add for a verb without --json.
func (w *where) addCluster(cmd *cobra.Command) {
	cmd.Flags().StringVar(&w.dir, "dir", "", "`directory` above the daemons' data (default: that of --conf)")
	cmd.Flags().StringVar(&w.conf, "conf", "", confHelp)
}

// open finds the cluster. Without a usable configuration, as in a demo, the daemons in the
// directory can still be asked.
func (w *where) open(cmd *cobra.Command) error {
	f := confFlags{path: w.conf}
	if w.dir != "" && w.conf == "" {
		f.path = filepath.Join(w.dir, "capstan.conf")
	}
	dir := cmp.Or(w.dir, filepath.Dir(conf.Find(f.path)))
	env, err := f.tool()
	if err != nil {
		w.admin, err = connect.LocalAdmin(dir, err)
		return err
	}
	if w.dir == "" && env.Conf.Secure() && filepath.Base(conf.Find(f.path)) != "capstan.conf" {
		dir = "" // a key's file has the key's rights wherever it lies
	}
	if w.env = env; w.follow {
		w.admin = env.FollowAdmin(cmd.Context(), dir)
	} else {
		w.admin = env.Admin(cmd.Context(), dir)
	}
	return nil
}

// openFor is open, unless name is a mountpoint.
func (w *where) openFor(cmd *cobra.Command, name string) error {
	if strings.Contains(name, "/") {
		return nil
	}
	return w.open(cmd)
}

// run makes a verb call open first.
func (w *where) run(verb func(*cobra.Command, []string) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, args []string) error {
		if err := w.open(cmd); err != nil {
			return err
		}
		return verb(cmd, args)
	}
}

// sayMissing names what an answer lacks.
func sayMissing(cmd *cobra.Command, missing ...error) {
	for _, err := range missing {
		_, _ = printable.Fprintf(cmd.ErrOrStderr(), "capstan: %v\n", err) // stderr is the only place for errors
	}
}

func sessionsCmd() *cobra.Command {
	var w where
	var all bool
	type row struct {
		mds.SessionInfo
		Rank int `json:"rank"`
	}
	cmd := &cobra.Command{Use: "sessions", Short: "List client sessions", Args: cobra.NoArgs,
		Long: "Lists the sessions of every rank. --json lists those of rank 0, one for each client, unless\n--rank or --all is given.\n\n" +
			"A client in the state absent was evicted, and may still return with unsynced changes.\n" +
			"`capstan blocklist add` discards those.",
		RunE: w.run(func(cmd *cobra.Command, _ []string) error {
			if w.json && !all && w.num == adminc.AllRanks {
				w.num = 0
			}
			ranks, missing, err := adminc.SurveyRanks[[]mds.SessionInfo](cmd.Context(), w.admin, w.num, "sessions", "all")
			if err != nil {
				return err
			}
			sayMissing(cmd, missing...)
			rows := []row{}
			for _, r := range ranks {
				for _, s := range r.Value {
					rows = append(rows, row{s, r.Rank})
				}
			}
			v, err := json.Marshal(rows)
			if err != nil {
				return err
			}
			return show(cmd, v, w.json)
		})}
	w.addRanks(cmd)
	cmd.Flags().BoolVar(&all, "all", false, "query every rank with --json, too")
	return cmd
}

const pathHelp = "PATH is on a local mount or relative to the root. INO is an inode number."

func capsCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "caps PATH|INO", Short: "Show the caps issued on an inode", Args: cobra.ExactArgs(1), Long: `Shows the caps that each client holds, wants and has been asked to release.
` + pathHelp,
		RunE: func(cmd *cobra.Command, args []string) error { return w.ofInode(cmd, "caps", args[0]) }}
	w.addRanks(cmd)
	w.addDirect(cmd)
	return cmd
}

// addRanks is add with a choice of one rank, where all are asked.
func (w *where) addRanks(cmd *cobra.Command) {
	w.add(cmd)
	cmd.Flags().IntVar(&w.num, "rank", adminc.AllRanks, "query only this metadata `rank`")
	cmd.Flags().Lookup("rank").DefValue = "0" // not shown
}

func (w *where) ofInode(cmd *cobra.Command, what, arg string) error {
	if err := w.open(cmd); err != nil {
		return err
	}
	ino, err := w.paths().InodeOf(cmd.Context(), w.admin, arg)
	if err != nil {
		return err
	}
	var v json.RawMessage
	if w.num == adminc.AllRanks {
		v, err = inspect.AskInode(cmd.Context(), w.admin, what, ino)
	} else {
		v, err = w.admin.CallRank(cmd.Context(), w.num, what, ino)
	}
	if err != nil {
		return err
	}
	if w.json {
		return printJSON(cmd, v)
	}
	shown, err := inodeText(v)
	if err != nil {
		return err
	}
	_, err = fmt.Fprint(cmd.OutOrStdout(), shown)
	return err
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
			if err := w.open(cmd); err != nil {
				return err
			}
			c, err := why.Explain(cmd.Context(), w.admin, what, w.paths().InodeNumber)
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
	w.addDirect(cmd)
	return cmd
}

func daemonCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "daemon NAME|MOUNTPOINT [COMMAND [ARG…]]", Short: "Send an admin command to a daemon or local mount",
		Long: `Sends COMMAND to a daemon (mon.a, osd.0, mds.a) or to a mount on this host. Without
COMMAND, lists the available commands.`, Args: cobra.MinimumNArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			what := "help"
			if len(args) > 1 {
				what = args[1]
			}
			if err := w.openFor(cmd, args[0]); err != nil {
				return err
			}
			v, err := inspect.CallDaemon(cmd.Context(), w.admin, args[0], what, args[min(2, len(args)):])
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
enough, because the kernel does not pass it to FUSE file systems. It fails if the mount has
lost changes of yours, until you accept that with "capstan lost --accept".`,
		RunE: func(cmd *cobra.Command, args []string) error {
			v, err := localmount.Sync(cmd.Context(), args[0])
			if err != nil || !asJSON {
				return err
			}
			return printJSON(cmd, v)
		}}
	cmd.Flags().BoolVar(&asJSON, "json", false, "print how long it took, as JSON")
	return cmd
}

package main

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"text/tabwriter"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/settings"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// clusterConfigCmds are the verbs below `capstan config`.
func clusterConfigCmds() []*cobra.Command {
	return []*cobra.Command{
		configEditCmd("set SETTING VALUE", "Change a setting for the whole cluster", 2),
		configEditCmd("unset SETTING", "Remove the cluster's value of a setting", 1),
		configListCmd(), configShowCmd(),
	}
}

func configEditCmd(use, short string, words int) *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: use, Short: short, Args: cobra.ExactArgs(words),
		RunE: w.run(func(cmd *cobra.Command, args []string) (err error) {
			name, value := strings.ReplaceAll(args[0], "-", "_"), ""
			request := []string{"unset", name}
			if words == 2 {
				if value, err = conf.ParseShared(name, args[1]); err != nil {
					return err
				}
				if err := checkObjectSize(name, value); err != nil {
					return err
				}
				request = []string{"set", name, value}
			}
			if _, err := configCommand(cmd, &w, request...); err != nil {
				return err
			}
			k, err := conf.LookupShared(name)
			if err != nil { // a newer release had set it
				_, err = printable.Fprintf(cmd.OutOrStdout(), "%s is no longer set for the cluster.\n", name)
				return err
			}
			warnOfUnit(cmd, k.Unit, name, args[words-1], k.Def)
			what := fmt.Sprintf("%s is %s for the cluster", name, value)
			if value == "" {
				what = name + " is no longer set for the cluster"
			}
			return printSettings(cmd, &w, fmt.Sprintf("%s. That takes effect %s.\n", what, k.Scope().Effect()),
				settings.Await(cmd.Context(), w.admin, k, value))
		})}
	w.add(cmd)
	return cmd
}

// checkObjectSize refuses a size such as 4000000, which no layout could have. Files and clusters that have such a value
// keep working, so the table of settings accepts it.
func checkObjectSize(name, value string) error {
	if name != "object_size" {
		return nil
	}
	size, err := units.Bytes(value)
	if err == nil && size%wire.MinStripeUnit != 0 {
		return fmt.Errorf("object_size is %d bytes, and must be a multiple of 64KiB: write a size such as 4MiB", size)
	}
	return err
}

// configCommand sends a command that begins with "config" to the monitors.
func configCommand(cmd *cobra.Command, w *where, words ...string) (json.RawMessage, error) {
	if w.env == nil {
		return nil, w.admin.Maps().Err
	}
	reply, err := w.env.MonCommand(cmd.Context(), append([]string{"config"}, words...)...)
	if refused, ok := errors.AsType[*mon.Refused](err); ok && strings.HasPrefix(refused.Text, "unknown command") {
		err = errors.New("the leading monitor is too old to keep settings: upgrade every monitor, then run `capstan mon finalize`")
	}
	return reply, err
}

func configListCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "ls", Short: "List the values that are set for the whole cluster", Args: cobra.NoArgs,
		RunE: w.run(func(cmd *cobra.Command, _ []string) error {
			reply, err := configCommand(cmd, &w, "ls")
			if err != nil {
				return err
			}
			if w.json {
				return printJSON(cmd, reply)
			}
			var entries []wire.Setting
			if err := json.Unmarshal(reply, &entries); err != nil {
				return err
			}
			rows := [][]string{{"SETTING", "VALUE", "DEFAULT", "TAKES EFFECT"}}
			for _, e := range entries {
				row := []string{e.Name, e.Value, "?", "in a newer release"}
				if k, err := conf.LookupShared(e.Name); err == nil {
					row[2], row[3] = cmp.Or(k.Def, "-"), k.Scope().Effect()
				}
				rows = append(rows, row)
			}
			return printColumns(cmd.OutOrStdout(), rows)
		})}
	w.add(cmd)
	return cmd
}

func configShowCmd() *cobra.Command {
	var w where
	cmd := &cobra.Command{Use: "show [SETTING|DAEMON]", Short: "Show the running daemons' settings and their sources", Args: cobra.MaximumNArgs(1),
		RunE: w.run(func(cmd *cobra.Command, args []string) error {
			names := w.admin.Names("")
			keep := func(v settings.Value) bool {
				k, err := conf.Lookup(v.Setting)
				return (err != nil || k.Shared()) && (v.Source != conf.FromDefault || v.NeedsRestart)
			}
			var heading string
			switch {
			case len(args) == 0:
			case strings.Contains(args[0], "."):
				if !slices.Contains(names, args[0]) {
					return cmp.Or(w.admin.Maps().Err, fmt.Errorf("there is no daemon %s; there are %s", args[0], someNames(names)))
				}
				names, keep = args, func(settings.Value) bool { return true }
			default:
				k, err := conf.Lookup(strings.ReplaceAll(args[0], "-", "_"))
				if err != nil {
					return err
				}
				if !k.Shared() {
					heading = fmt.Sprintf("Each host sets %s for itself. Daemons that are not listed have the default, %s.\n", k.Name, cmp.Or(k.Def, "none"))
				} else if slices.Contains(k.Scope().Roles, "mount") {
					heading = "Only mounts read " + k.Name + ". `capstan config ls` shows the cluster's value.\n"
				}
				names, keep = settings.Readers(w.admin, k), func(v settings.Value) bool { return v.Setting == k.Name }
			}
			if err := w.admin.Maps().Err; err != nil {
				if len(w.admin.Sockets) == 0 {
					return err
				}
				cmd.PrintErrln("warning: showing only this host's daemons:", err)
			}
			if w.admin.ClientKey {
				return errors.New("permission denied: asking daemons for their settings needs an admin key; " + admin.HowToAdminister)
			}
			return printSettings(cmd, &w, heading, settings.Survey(cmd.Context(), w.admin, names, keep))
		})}
	w.add(cmd)
	return cmd
}

func printSettings(cmd *cobra.Command, w *where, heading string, s settings.Summary) error {
	if w.json {
		return printJSON(cmd, s)
	}
	out := cmd.OutOrStdout()
	rows := [][]string{{"SETTING", "VALUE", "SOURCE", "DAEMONS", "NOTE"}}
	for _, r := range s.Rows {
		var note string
		switch {
		case r.NeedsRestart:
			note = "restart for " + cmp.Or(r.AfterRestart, "the default")
		case r.Cluster != "" && r.Source != conf.FromCluster:
			note = "overrides the cluster's " + r.Cluster
		}
		rows = append(rows, []string{r.Setting, cmp.Or(r.Value.Value, "-"), string(r.Source), someNames(r.Daemons), note})
	}
	_, err := io.WriteString(out, heading)
	if len(s.Rows) > 0 || heading == "" {
		err = errors.Join(err, printColumns(out, rows))
	}
	for _, p := range s.Problems {
		_, printErr := printable.Fprintf(out, "%s: %s\n", someNames(p.Daemons), p.Text)
		err = errors.Join(err, printErr)
	}
	return err
}

// someNames keeps a line short in a large cluster.
func someNames(names []string) string {
	const most = 8
	if len(names) <= most {
		return strings.Join(names, " ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most-2], " "), len(names)-(most-2))
}

func printColumns(out io.Writer, rows [][]string) error {
	var table strings.Builder
	w := tabwriter.NewWriter(&table, 0, 0, 2, ' ', 0)
	var text strings.Builder
	for _, row := range rows {
		for i := range row {
			row[i] = printable.Escape(row[i])
		}
		text.WriteString(strings.Join(row, "\t") + "\n")
	}
	_, err := io.WriteString(w, text.String())
	err = cmp.Or(err, w.Flush())
	for line := range strings.Lines(table.String()) {
		_, writeErr := fmt.Fprintln(out, strings.TrimRight(line, " \n"))
		err = cmp.Or(err, writeErr)
	}
	return err
}

// warnOfUnit tells of a setting whose value is far smaller than its author may have meant.
func warnOfUnit(cmd *cobra.Command, unit, name, value, byDefault string) {
	usual, notTime := time.ParseDuration(byDefault)
	seconds, notBare := strconv.ParseFloat(value, 64)
	switch {
	case unit == "bytes":
		warnOfBareSize(cmd, name, value)
	case notTime != nil:
	case usual >= 24*time.Hour && units.MayBeMonths(value):
		warnf(cmd, "%s %s means minutes, and not months; the default is %s", name, value, units.Interval(usual))
	case notBare == nil && seconds > 0 && seconds < usual.Seconds()/10:
		warnf(cmd, "%s %s means seconds; the default is %s", name, value, units.Interval(usual))
	}
}

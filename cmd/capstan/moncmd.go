package main

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/mon"
)

// word is one command of the monitors: words of ours, words of theirs.
type word struct {
	use, short string
	ask        []string
	args       int
	more       int                                    // further arguments that may follow
	print      func(io.Writer, json.RawMessage) error // nil: a table
	done       string                                 // what it means for OSD %[1]s that it was done
	caution    caution                                // may be nil
	places     bool                                   // it may leave PGs without enough OSDs
}

// monWords makes a verb of commands that the monitors answer.
func monWords(use, short string, words []word) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short}
	for _, w := range words {
		var f confFlags
		var asJSON bool
		sub := &cobra.Command{Use: w.use, Short: w.short, Args: cobra.RangeArgs(w.args, w.args+w.more),
			RunE: func(cmd *cobra.Command, args []string) error {
				env, err := f.tool()
				if err != nil {
					return err
				}
				warning := ""
				if w.caution != nil {
					warning, err = w.caution(cmd.Context(), env, args)
					// After a refusal the command itself is sent, so that the audit log has it.
					if _, refused := errors.AsType[*mon.Refused](err); err != nil && !refused {
						return err
					}
				}
				short := 0
				if w.places {
					if short, err = countShortPGs(cmd.Context(), env); err != nil {
						return err
					}
				}
				v, err := env.MonCommand(cmd.Context(), append(append([]string{}, w.ask...), args...)...)
				if err != nil {
					return err
				}
				if warning != "" {
					warnf(cmd, "%s", warning)
				}
				if w.places {
					if err := warnOfShortPGs(cmd, env, short); err != nil {
						return err
					}
				}
				if w.done != "" && !asJSON {
					_, err := fmt.Fprintf(cmd.OutOrStdout(), w.done+"\n", strings.TrimPrefix(args[0], "osd."))
					return err
				}
				if w.print == nil || asJSON {
					return show(cmd, v, asJSON)
				}
				return w.print(cmd.OutOrStdout(), v)
			}}
		f.add(sub)
		sub.Flags().BoolVar(&asJSON, "json", false, "print JSON")
		cmd.AddCommand(sub)
	}
	return cmd
}

var osdWords = []word{
	{use: "tree", short: "Show the CRUSH hierarchy", ask: []string{"osd", "tree"}, print: printTree},
	{use: "df", short: "Show how full each OSD is", ask: []string{"osd", "df"}, print: printDF},
	{use: "dump", short: "Print the OSD map", ask: []string{"osd", "dump"}},
	{use: "down ID", short: "Mark an OSD down; a live one rejoins", ask: []string{"osd", "down"}, args: 1, done: "osd.%s is marked down; if it lives it comes back by itself"},
	{use: "out ID", short: "Move an OSD's data elsewhere until it restarts", ask: []string{"osd", "out"}, args: 1, places: true, done: "osd.%s is out: its data moves to the others, `capstan status` shows how far"},
	{use: "in ID", short: "Undo out or drain", ask: []string{"osd", "in"}, args: 1, caution: lostShare, done: "osd.%s is in: its share of the data moves there, `capstan status` shows how far"},
	{use: "reweight ID SHARE", short: "Scale an OSD's share of data (0 to 1)", ask: []string{"osd", "reweight"}, args: 2, places: true, done: "osd.%s has its new share: data moves accordingly, `capstan status` shows how far"},
}

var crushWords = []word{
	{use: "move ID zone=Z|rack=R|host=H …", short: "Change an OSD's CRUSH location", ask: []string{"osd", "crush", "move"}, args: 2, more: 2, caution: newPlace, places: true},
	{use: "weight ID WEIGHT", short: "Set an OSD's CRUSH weight (1 per TiB)", ask: []string{"osd", "crush", "weight"}, args: 2, caution: oddWeight, places: true},
	{use: "class ID CLASS|none", short: "Set an OSD's device class", ask: []string{"osd", "crush", "class"}, args: 2, caution: newClass, places: true},
}

var poolWords = []word{
	{use: "ls", short: "List the pools", ask: []string{"pool", "ls"}},
	{use: "create NAME [SETTING=VALUE]…", short: "Create a pool, with settings as for set", ask: []string{"pool", "create"}, args: 1, more: 8},
	{use: "set NAME size|min_size|pg_num N | class|ec_class C | failure_domain D | ec K+M|off | compress on|off", short: "Change a pool's redundancy, PGs, placement or compression", ask: []string{"pool", "set"}, args: 3, caution: lastingChange},
}

var pgWords = []word{
	{use: "ls", short: "List PGs with their members and state", ask: []string{"pg", "dump"}},
}

var fsWords = []word{
	{use: "status", short: "Show ranks and standbys", ask: []string{"fs", "dump"}, print: printFS},
	{use: "dump", short: "Print the file system map", ask: []string{"fs", "dump"}},
	{use: "set ranks N|auto", short: "Set the number of active ranks, or let it follow the load", ask: []string{"fs", "set"}, args: 2},
	{use: "add-data-pool NAME", short: "Let layouts put file data into a pool", ask: []string{"fs", "add-data-pool"}, args: 1},
	{use: "repaired RANK", short: "Allow a damaged rank to start again", ask: []string{"fs", "repaired"}, args: 1},
}

var blocklistWords = []word{
	{use: "ls", short: "List fenced instances", ask: []string{"blocklist", "ls"}},
	{use: "add INSTANCE", short: "Fence an instance listed by sessions", ask: []string{"blocklist", "add"}, args: 1, caution: unknownClient},
}

// osdState is how people read whether an OSD runs and whether it has a share of the data.
func osdState(up, out bool) string {
	s := "DOWN"
	if up {
		s = "up"
	}
	if out {
		s += ", out"
	}
	return s
}

func printTree(out io.Writer, v json.RawMessage) error {
	type node struct {
		ID       int32   `json:"id"`
		Name     string  `json:"name"`
		Type     string  `json:"type"`
		Weight   float64 `json:"weight"`
		Class    string  `json:"class"`
		Up       bool    `json:"up"`
		Out      bool    `json:"out"`
		Reweight float64 `json:"reweight"`
		Children []int32 `json:"children"`
		Device   string  `json:"device"`
	}
	var nodes []node
	if err := json.Unmarshal(v, &nodes); err != nil {
		return err
	}
	byID, child := map[int32]node{}, map[int32]bool{}
	for _, n := range nodes {
		byID[n.ID] = n
		for _, c := range n.Children {
			child[c] = true
		}
	}
	var first func(id int32) int32 // the lowest OSD under a node
	first = func(id int32) int32 {
		if id >= 0 {
			return id
		}
		low := int32(math.MaxInt32)
		for _, c := range byID[id].Children {
			low = min(low, first(c))
		}
		return low
	}
	buffered := bufio.NewWriter(out) // keeps the first error for Flush
	var walk func(n node, depth int)
	walk = func(n node, depth int) {
		name := strings.Repeat("  ", depth) + n.Name
		if n.Type != "osd" {
			_, _ = printable.Fprintf(buffered, "%-24s %-9s weight %.4g\n", name, n.Type, n.Weight)
		} else {
			class := ""
			if n.Class != "" {
				class = ", " + n.Class
			}
			if n.Device != "" {
				class += ", " + n.Device
			}
			_, _ = printable.Fprintf(buffered, "%-24s %-9s weight %.4g, reweight %.4g%s\n", name, osdState(n.Up, n.Out), n.Weight, n.Reweight, class)
		}
		slices.SortFunc(n.Children, func(a, b int32) int { return cmp.Compare(first(a), first(b)) })
		for _, c := range n.Children {
			walk(byID[c], depth+1)
		}
	}
	for _, n := range nodes {
		if !child[n.ID] {
			walk(n, 0)
		}
	}
	return buffered.Flush()
}

func printFS(out io.Writer, v json.RawMessage) error {
	var fs struct {
		MaxRanks  int  `json:"max_ranks"`
		AutoRanks bool `json:"auto_ranks"`
		Ranks     []struct {
			Rank              int
			State, Name, Addr string
			Wanted            bool
		}
		Standbys []string
	}
	if err := json.Unmarshal(v, &fs); err != nil {
		return err
	}
	for _, r := range fs.Ranks {
		switch {
		case r.Name != "":
			if _, err := printable.Fprintf(out, "rank %-3d %-13s mds.%s at %s\n", r.Rank, r.State, r.Name, r.Addr); err != nil {
				return err
			}
		case r.Wanted:
			fmt.Fprintf(out, "rank %-3d %-13s nobody holds it\n", r.Rank, r.State)
		}
	}
	standbys := "none"
	if len(fs.Standbys) > 0 {
		standbys = "mds." + strings.Join(fs.Standbys, ", mds.")
	}
	auto := ""
	if fs.AutoRanks {
		auto = ", chosen by load"
	}
	_, err := printable.Fprintf(out, "wanted   %d ranks%s\nstandbys %s\n", fs.MaxRanks, auto, standbys)
	return err
}

func printDF(out io.Writer, v json.RawMessage) error {
	var rows []struct {
		ID          int
		Total, Used uint64
		PGs         int
		Up, Out     bool
		Gone        uint64
		Host        string
	}
	if err := json.Unmarshal(v, &rows); err != nil {
		return err
	}
	for _, r := range rows {
		percent := 0.0
		if r.Total > 0 {
			percent = 100 * float64(r.Used) / float64(r.Total)
		}
		if _, err := fmt.Fprintf(out, "osd.%-3d %-9s %9s of %9s used (%.0f%%), %d PGs", r.ID, osdState(r.Up, r.Out), report.Size(r.Used), report.Size(r.Total), percent, r.PGs); err != nil {
			return err
		}
		if r.Host != "" {
			if _, err := printable.Fprintf(out, ", on %s", r.Host); err != nil {
				return err
			}
		}
		if r.Gone > 0 {
			fmt.Fprintf(out, ", %d objects of removed pools to delete", r.Gone)
		}
		fmt.Fprintln(out)
	}
	return nil
}

package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/treestat"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/purgelog"
	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
)

// writeJSONLine writes a value on one line that is safe to print.
func writeJSONLine[T any](out io.Writer, value T) error {
	text, err := json.Marshal(value)
	if err == nil {
		_, err = fmt.Fprintf(out, "%s\n", printable.JSON(text))
	}
	return err
}

type findFlags struct {
	treestat.Find
	within, minSize, user string
	expiring              string
	json, null            bool
}

func findCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "find [DIR]", Short: "Find recent or large files without walking all", Args: cobra.MaximumNArgs(1),
		Long: `Lists the entries that meet all conditions, in no particular order. It skips the directories whose
totals rule out --changed-within, --min-size or, in a counted tree, --user. A hard-linked file whose
oldest name is outside DIR may be skipped too, unless you give --links. It needs no key.`}
	f := &findFlags{Find: treestat.Find{OnError: sayFailure(cmd)}}
	cmd.Flags().StringVar(&f.within, "changed-within", "", "only what was written, created or renamed in this `duration`")
	cmd.Flags().StringVar(&f.minSize, "min-size", "", "only files of at least this `size`")
	cmd.Flags().StringVar(&f.user, "user", "", "only what belongs to the user with this `name` or uid")
	cmd.Flags().StringVar(&f.Name, "name", "", "only names that match this `pattern`, such as '*.log'")
	cmd.Flags().StringVar(&f.Pool, "pool", "", "only files whose data is in the pool with this `name`")
	cmd.Flags().StringVar(&f.Types, "type", "", "only files (f), directories (d) or symbolic links (l)")
	cmd.Flags().StringVar(&f.expiring, "expiring", "", "only what the next nightly purge deletes; with =`duration`, any purge in that time")
	cmd.Flag("expiring").NoOptDefVal = "0s"
	cmd.Flags().BoolVar(&f.Everywhere, "links", false, "search every directory, to find hard links to files outside DIR")
	cmd.Flags().BoolVar(&f.json, "json", false, "print a line of JSON for each")
	cmd.Flags().BoolVarP(&f.null, "null", "0", false, "end each path with NUL and escape nothing, for xargs -0")
	exclusive(cmd, "the output has one format", "json", "null")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if err := f.parse(cmd); err != nil {
			return err
		}
		if err := f.checkPool(cmd, directoryOf(args)); err != nil {
			return err
		}
		out := bufio.NewWriter(cmd.OutOrStdout())
		f.OnFound = func(found treestat.Found) error { return f.print(out, found) }
		err := errors.Join(f.Run(cmd.Context(), directoryOf(args)), out.Flush())
		if err == nil && f.Expiring != nil && !f.Expiring.AnyPurge() {
			return errors.New("no nightly purge is known in this directory, or above it in this mount; ask your administrator")
		}
		if n := f.Skipped(); n > 0 && f.Types != "d" {
			cmd.PrintErrf("note: %d directories were skipped by their totals, which lack hard links to files elsewhere; --links searches them\n", n)
		}
		return err
	}
	return cmd
}

// parse refuses an empty condition, which would match everything when a script's variable is unset.
func (f *findFlags) parse(cmd *cobra.Command) (err error) {
	for _, name := range []string{"changed-within", "min-size", "user", "name", "type", "pool", "expiring"} {
		if flag := cmd.Flag(name); flag.Changed && flag.Value.String() == "" {
			return fmt.Errorf("--%s is empty", name)
		}
	}
	if f.within != "" {
		age, err := units.DurationWithUnit(f.within)
		if err != nil {
			return fmt.Errorf("--changed-within: %w", err)
		}
		if age < 0 {
			return fmt.Errorf("--changed-within: %q is negative: write 12h or 7d", f.within)
		}
		f.ChangedSince = time.Now().Add(-age)
	}
	if f.expiring != "" {
		wait, err := units.DurationWithUnit(f.expiring)
		if err != nil {
			return fmt.Errorf("--expiring: %w", err)
		}
		f.Expiring = &treestat.Expiring{Until: time.Now().Add(wait), OnNotice: sayNotice(cmd)}
	}
	if f.minSize != "" {
		if f.MinSize, err = units.Bytes(f.minSize); err != nil {
			return fmt.Errorf("--min-size: %w", err)
		}
	}
	if f.user != "" {
		uid, err := accounts.Users().ID(f.user)
		if err != nil {
			return fmt.Errorf("--user: %w", err)
		}
		f.UID = &uid
	}
	return nil
}

func sayNotice(cmd *cobra.Command) func(name, dir string, n purgelog.Notice) {
	return func(name, dir string, n purgelog.Notice) {
		unused := units.Interval(time.Duration(n.UnusedSeconds * float64(time.Second)))
		cmd.PrintErrln(printable.Escape(fmt.Sprintf("note: the purge %q deletes what is unused for %s in %s; its next run is due by %s",
			name, unused, dir, n.Due.Local().Format("2006-01-02 15:04"))))
		if n.TooManyExclusions {
			warnf(cmd, "the exemptions of that purge are too many to be applied here")
		}
	}
}

// checkPool refuses a name that is no pool, which would look like an empty pool.
func (f *findFlags) checkPool(cmd *cobra.Command, dir string) error {
	if f.Pool == "" {
		return nil
	}
	pools, err := localmount.ReadJSON[[]string](dir, userxattr.Pools)
	if err != nil { // the search itself reports a bad directory
		warnf(cmd, "the name of the pool cannot be checked, which needs a mount of version 0.7.0")
	} else if !slices.Contains(pools, f.Pool) {
		return fmt.Errorf("there is no pool %.100q for file data: the data pools are %s", f.Pool, strings.Join(pools, ", "))
	}
	return nil
}

func (f *findFlags) print(out io.Writer, found treestat.Found) (err error) {
	switch {
	case f.json:
		found.Path = usage.Text(found.Path)
		return writeJSONLine(out, found)
	case f.null:
		_, err = io.WriteString(out, found.Path+"\x00")
	default:
		_, err = printable.Fprintf(out, "%s\n", found.Path)
	}
	return err
}

package main

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/wire"
)

// reviveCmds are `pg copies` and `pg revive`.
func reviveCmds() []*cobra.Command {
	var f, g confFlags
	var asJSON, listJSON, uncompared, yes bool
	copies := &cobra.Command{Use: "copies PG", Short: "List the copies of a PG on all running OSDs", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			c, err := repair.FindCopies(cmd.Context(), env, args[0])
			if err != nil {
				return err
			}
			if asJSON {
				return printJSON(cmd, c)
			}
			fmt.Fprint(cmd.OutOrStdout(), c.Text())
			return nil
		}}
	f.add(copies)
	copies.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	revive := &cobra.Command{Use: "revive PG|all OSD", Short: "Revive a lost PG from an older copy", Args: cobra.ExactArgs(2),
		Long: `Revives a PG whose members all lost their stores, from the copy on OSD. Later writes are
lost. It also chooses among the copies of a PG that health reports as PG_OUTDATED. With all,
revives every such PG for which OSD has the newest complete copy.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			id, err := strconv.ParseInt(strings.TrimPrefix(args[1], "osd."), 10, 32)
			if err != nil || id < 0 {
				return fmt.Errorf("%q is no OSD: osd.N", args[1])
			}
			env, err := g.tool()
			if err != nil {
				return err
			}
			if args[0] == "all" {
				list, err := repair.ReviveAll(cmd.Context(), env, wire.OSDID(id), uncompared, yes)
				return showRevived(cmd, list, reopenAll(cmd, env, list, err, yes), yes, listJSON)
			}
			loss, err := repair.Revive(cmd.Context(), env, args[0], wire.OSDID(id), yes)
			if err != nil {
				return err
			}
			if !yes {
				return errors.New(loss + "\nnothing was done; --yes does it")
			}
			err = reopenPGs(cmd, env)
			fmt.Fprintln(cmd.OutOrStdout(), loss)
			return err
		}}
	g.add(revive)
	revive.Flags().BoolVar(&yes, "yes", false, "confirm; without it, only show what would be lost")
	revive.Flags().BoolVar(&uncompared, "uncompared", false, "with all, take the OSD's copy also where it cannot be compared with the others")
	revive.Flags().BoolVar(&listJSON, "json", false, "print JSON (with all)")
	return []*cobra.Command{copies, revive, giveUpCmd()}
}

func giveUpCmd() *cobra.Command {
	var f confFlags
	var asJSON, yes bool
	cmd := &cobra.Command{Use: "give-up PG OSD UUID | all", Short: "Go on without a lost PG, and mark its data as lost",
		Long: `Abandons the last member of a PG, which health names. With all, abandons every lost PG of
which no OSD has an object. Reads of the lost data fail with EIO; see damage ls.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if slices.Equal(args, []string{"all"}) {
				return nil
			}
			return cobra.ExactArgs(3)(cmd, args)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			env, err := f.tool()
			if err != nil {
				return err
			}
			if len(args) == 1 {
				list, err := repair.GiveUpAll(cmd.Context(), env, yes)
				return showRevived(cmd, list, reopenAll(cmd, env, list, err, yes), yes, asJSON)
			}
			if !yes {
				harm := fmt.Sprintf("this gives up the data of pg %s for good, even if its disk returns", args[0])
				if err := warnAndPause(cmd, harm, "add --yes"); err != nil {
					return err
				}
			}
			answer, err := env.MonCommand(cmd.Context(), append([]string{"pg", "give-up"}, args...)...)
			if err != nil {
				return err
			}
			err = reopenPGs(cmd, env) // before any output, so that a closed pipe cannot interrupt it
			return errors.Join(show(cmd, answer, asJSON), err)
		}}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	cmd.Flags().BoolVar(&yes, "yes", false, "confirm; without it, all only shows what would be lost")
	return cmd
}

// reopenAll follows a pass over all lost PGs, and returns the error of both.
func reopenAll(cmd *cobra.Command, env *connect.Env, list []repair.Revived, err error, done bool) error {
	if err != nil || !done || !slices.ContainsFunc(list, func(r repair.Revived) bool { return r.Left == "" }) {
		return err
	}
	return reopenPGs(cmd, env)
}

// showRevived prints what was done, or would be. Without --yes that is an error: nothing was done.
func showRevived(cmd *cobra.Command, list []repair.Revived, err error, done, asJSON bool) error {
	n, out := 0, cmd.OutOrStdout()
	for _, r := range list {
		if r.Left == "" {
			n++
		}
		if !asJSON && r.Left != "" {
			fmt.Fprintf(out, "pg %s is left out: %s\n", r.PG, r.Left)
		} else if !asJSON {
			fmt.Fprintln(out, r.Loss)
		}
	}
	if asJSON {
		err = errors.Join(err, printJSON(cmd, list))
	}
	switch {
	case err != nil && done:
		return fmt.Errorf("%d PGs go on; %w", n, err)
	case err != nil:
		return err
	case len(list) == 0:
		return errors.New("no PG is lost")
	case !done:
		return fmt.Errorf("nothing was done; --yes goes on with %d of %d lost PGs", n, len(list))
	case slices.ContainsFunc(list, func(r repair.Revived) bool { return r.Left != "" && r.Outdated }):
		return errors.New("some PGs are still outdated: compare the copies of each with `capstan pg copies PG`, " +
			"and choose one with `capstan pg revive PG osd.N --yes`")
	case n < len(list):
		return errors.New("some PGs are still lost: revive them, or give each up by name")
	}
	return nil
}

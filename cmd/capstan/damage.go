package main

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/repair"
	"github.com/capstan-fs/capstan/fsck/walk"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func damageCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "damage", Short: "List and repair damaged files while the cluster serves"}
	cmd.AddCommand(damageLsCmd(), damageRepairCmd(), damageAcceptCmd())
	return cmd
}

// damageRun is the work of a damage verb. It returns a value for --json and the same as text, and an
// error that follows them.
type damageRun[T any] func(cmd *cobra.Command, env *connect.Env, args []string, prog walk.Progress) (result *T, text string, err error)

func withDamageFlags[T any](cmd *cobra.Command, run damageRun[T]) *cobra.Command {
	var f confFlags
	var asJSON bool
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		env, err := f.tool()
		if err != nil {
			return err
		}
		meter := newMeter(cmd.ErrOrStderr())
		result, text, err := run(cmd, env, args, meter.show)
		meter.end()
		switch {
		case result == nil:
			return err
		case asJSON:
			return errors.Join(printJSON(cmd, result), err)
		}
		_, writeErr := io.WriteString(cmd.OutOrStdout(), text)
		return errors.Join(writeErr, err)
	}
	f.add(cmd)
	cmd.Flags().BoolVar(&asJSON, "json", false, "print JSON")
	return cmd
}

func damageLsCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List every damaged path and range", Args: cobra.NoArgs,
		Long: `Lists all damage in live files, clones and snapshots, with paths from the file system's root.
It reads every directory. Bad checksums show once a read or a deep scrub has met them.`}
	return withDamageFlags(cmd, func(cmd *cobra.Command, env *connect.Env, _ []string, prog walk.Progress) (*[]walk.Hurt, string, error) {
		list, err := repair.ListDamage(cmd.Context(), env, prog)
		if err != nil {
			return nil, "", err
		}
		return &list, cmp.Or(hurtText("", list), "no damage is known\n"), nil
	})
}

func hurtText(prefix string, list []walk.Hurt) string {
	var b strings.Builder
	for _, h := range list {
		var parts []string
		for _, r := range h.Ranges {
			parts = append(parts, fmt.Sprintf("%d-%d", r.Offset, r.Offset+r.Length-1))
		}
		what := string(h.Cause)
		if len(parts) > 0 {
			what += fmt.Sprintf(", bytes %s of %d", strings.Join(parts, ","), h.Size)
		}
		if h.Note != "" {
			what += "; " + h.Note
		}
		if h.WholeIn != "" {
			what += "; whole in " + h.WholeIn
		}
		printable.Writef(&b, "%s%s: %s\n", prefix, cmp.Or(h.Path, "(no path)"), what)
	}
	return b.String()
}

func damageRepairCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "repair", Short: "Rebuild damaged directories and reopen given-up PGs", Args: cobra.NoArgs,
		Long: `Rebuilds damaged directories, the index, and the records that keep the data of clones. Marks
the data of PGs that were given up as lost, and reopens them. It frees nothing, and the file
system goes on serving. First start every OSD that may have a good copy: a record that has
been replaced does not come back.`}
	return withDamageFlags(cmd, func(cmd *cobra.Command, env *connect.Env, _ []string, prog walk.Progress) (*repair.Repaired, string, error) {
		done, err := repair.RepairDamage(cmd.Context(), env, false, prog)
		if err != nil {
			return nil, "", err
		}
		if len(done.Left) > 0 || done.Uncounted != "" {
			err = errors.New("the repair is incomplete")
		}
		return done, done.Text(), err
	})
}

func damageAcceptCmd() *cobra.Command {
	var all bool
	cmd := &cobra.Command{Use: "accept PATH…|--all", Short: "Let lost data read as zeros",
		Long: `Replaces the lost ranges of the files at or below each PATH by holes. Snapshots and clones
that share that data change too. Files whose content a repair has guessed become readable as they
are. This cannot be undone. Paths are those of damage ls.`}
	cmd.Flags().BoolVar(&all, "all", false, "accept every loss, that of the snapshot table too")
	return withDamageFlags(cmd, func(cmd *cobra.Command, env *connect.Env, paths []string, prog walk.Progress) (*walk.Accepted, string, error) {
		if all == (len(paths) > 0) {
			return nil, "", errors.New("give either paths or --all")
		}
		done, err := repair.AcceptDamage(cmd.Context(), env, paths, prog)
		if err != nil {
			return nil, "", err
		}
		text := hurtText("zeros now: ", done.Zeroed) + hurtText("accepted: ", done.Unlisted) + hurtText("left: ", done.Left)
		if done.FreedLayers > 0 {
			text += fmt.Sprintf("freed %d old versions of objects\n", done.FreedLayers)
		}
		if len(done.Left) > 0 {
			err = fmt.Errorf("%d entries are still damaged, and need another remedy", len(done.Left))
		}
		return done, cmp.Or(text, "no file has changed\n"), err
	})
}

// reopenPGs follows the revival or abandonment of PGs, unless others are still lost. It reports on
// standard error.
func reopenPGs(cmd *cobra.Command, env *connect.Env) error {
	meter := newMeter(cmd.ErrOrStderr())
	done, err := repair.RepairDamage(cmd.Context(), env, true, meter.show)
	meter.end()
	switch {
	case errors.Is(err, repair.ErrPGsLeft):
		_, err = fmt.Fprintf(cmd.ErrOrStderr(), "the PG stays closed for now, because %v\n", err)
	case err != nil:
		err = fmt.Errorf("the PG stays closed until `capstan damage repair` succeeds: %w", err)
	default:
		_, err = io.WriteString(cmd.ErrOrStderr(), done.Text())
	}
	return err
}

package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/snapsync"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func mirrorCmd() *cobra.Command {
	var m snapsync.Mirror
	cmd := &cobra.Command{Use: "mirror SRC DST", Short: "Keep a directory of a second cluster up to date", Args: cobra.ExactArgs(2),
		Long: `SRC and DST are directories in mounts, and DST is new or empty at first. Each round copies what has
changed since the last one, and ends with a snapshot of DST that equals one of SRC. Other changes to DST
are undone. After a crash, run it again. With --every, only a failure of the first round ends it.`}
	copierFlags(cmd, &m.Copier)
	cmd.Flags().IntVar(&m.Keep, "keep", 2, "snapshots to retain at DST")
	every := cmd.Flags().Duration("every", 0, "keep running, and begin a round at this interval")
	status := cmd.Flags().Bool("status", false, "only print the lag, which does not need SRC to be up")
	asJSON := cmd.Flags().Bool("json", false, "print a line of JSON for each round")
	cmd.MarkFlagsMutuallyExclusive("every", "status")
	show := func(s snapsync.Status, err error) error {
		if err != nil {
			return err
		}
		if s.OwnersNotKept > 0 {
			cmd.PrintErrf("capstan: the owners of %d entries were not kept, which needs root\n", s.OwnersNotKept)
		}
		if s.LinksNotKept > 0 {
			cmd.PrintErrf("capstan: %d hard links became copies because of a quota in the target\n", s.LinksNotKept)
		}
		line, err := json.Marshal(s)
		if !*asJSON {
			if line = fmt.Appendf(nil, "%s: lag %.1f s", printable.Escape(s.Snapshot), s.LagSeconds); !*status {
				line = fmt.Appendf(line, ", %d changes, %s written", s.Changes, report.Size(s.Bytes))
			}
		}
		_, writeErr := fmt.Fprintf(cmd.OutOrStdout(), "%s\n", printable.JSON(line))
		return errors.Join(err, writeErr)
	}
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		switch m.Source, m.Target = args[0], args[1]; {
		case m.Keep < 1 || m.Keep > snapsync.MaxKeep:
			return fmt.Errorf("--keep %d: give 1 to %d", m.Keep, snapsync.MaxKeep)
		case *every < 0:
			return errors.New("--every is negative")
		case *status:
			return show(m.Status())
		}
		ticks := time.Tick(*every)
		if err := show(m.Round(cmd.Context())); err != nil || *every == 0 {
			return err
		}
		for {
			select {
			case <-cmd.Context().Done():
				return nil
			case <-ticks:
				if err := show(m.Round(cmd.Context())); err != nil && cmd.Context().Err() == nil {
					cmd.PrintErrln("capstan: this round failed:", printable.Escape(err.Error()))
				}
			}
		}
	}
	return cmd
}

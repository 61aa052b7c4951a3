package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/snapsync"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/wire"
)

// retentionNames follow "--keep-", in the order of retentions.
var retentionNames = []string{"last", "hourly", "daily", "weekly", "monthly", "yearly"}

func retentions(s *wire.SnapSchedule) []*uint16 {
	return []*uint16{&s.Last, &s.Hourly, &s.Daily, &s.Weekly, &s.Monthly, &s.Yearly}
}

func snapScheduleCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "schedule DIR", Short: "Show, set or remove a directory's snapshot schedule", Args: cobra.ExactArgs(1),
		Long: `The cluster takes the snapshots, and deletes those of them that no --keep flag retains. Periods are
counted in UTC. New flags replace the whole schedule. Snapshots that were taken by mkdir always stay.`}
	every := cmd.Flags().Duration("every", 0, "take a snapshot at this interval, such as 24h; a plain number is seconds")
	off := cmd.Flags().Bool("remove", false, "end the schedule, and keep its snapshots")
	var want wire.SnapSchedule
	cmd.Flags().BoolVar(&want.Protected, "protected", false, "let only root change it, and delete its snapshots")
	cmd.Flags().BoolVar(&want.Expendable, "expendable", false, "delete its snapshots, oldest first, while space is short")
	counts := make([]uint64, len(retentionNames))
	cmd.Flags().Uint64Var(&counts[0], "keep-last", 0, "retain this many of the newest snapshots")
	for i, unit := range []string{"hours", "days", "weeks", "months", "years"} {
		cmd.Flags().Uint64Var(&counts[i+1], "keep-"+retentionNames[i+1], 0, "retain the last snapshot of this many "+unit)
	}
	keeps := func(name string) bool { return cmd.Flags().Changed("keep-" + name) }
	return snapVerb(cmd, describeSchedule, func(_ context.Context, args []string) (wire.SnapSchedule, error) {
		for i, n := range retentions(&want) {
			*n = uint16(min(counts[i], wire.MaxSnapshots))
		}
		want.EverySeconds = uint32(*every / time.Second)
		switch given := cmd.Flags().Changed("every") || want.Retained() > 0 || want.Protected || want.Expendable; {
		case *off && given:
			return want, errors.New("--remove takes neither --every nor a --keep flag, nor any other")
		case *off:
		case !given && !slices.ContainsFunc(retentionNames, keeps) && !slices.ContainsFunc([]string{"protected", "expendable"}, cmd.Flags().Changed):
			return snapsync.Schedule(args[0])
		case *every <= 0 || *every != time.Duration(want.EverySeconds)*time.Second:
			return want, errors.New("--every: give an interval of whole seconds, such as 1h")
		case want.Retained() == 0 || want.Retained() >= wire.MaxSnapshots:
			return want, fmt.Errorf("the --keep flags must retain 1 to %d snapshots in all, as in --keep-last 24", wire.MaxSnapshots-1)
		}
		const monthsInAYear = 12
		if n := int(every.Minutes()); n > 0 && *every%time.Minute == 0 && monthsInAYear%n == 0 {
			warnf(cmd, "--every %dm means minutes; for months, write --every %dd", n, 30*n)
		}
		return want, replaceSchedule(cmd, args[0], want)
	})
}

func replaceSchedule(cmd *cobra.Command, dir string, want wire.SnapSchedule) error {
	old, err := snapsync.Schedule(dir)
	if err != nil {
		return err
	}
	earlier, err := snapsync.List(dir, snapsync.ScheduledPrefix)
	if err != nil {
		return err
	}
	if err := snapsync.SetSchedule(dir, want); err != nil {
		return err
	}
	switch lost := strings.Join(droppedFlags(old, want), " "); {
	case want.EverySeconds == 0 && old.EverySeconds == 0:
		warnf(cmd, "%s had no schedule of its own", dir)
	case want.EverySeconds == 0:
		warnf(cmd, "removed the schedule --every %s %s; its snapshots stay", intervalText(old.EverySeconds), lost)
	case lost != "":
		warnf(cmd, "the new schedule no longer has %s; the cluster deletes the snapshots that it does not retain", lost)
	case old.EverySeconds == 0 && len(earlier) > int(want.Last):
		warnf(cmd, "%s has %d snapshots of an earlier schedule; the cluster deletes those that the new one does not retain", dir, len(earlier))
	}
	if old.EverySeconds != 0 && want.Expendable && !old.Expendable {
		warnf(cmd, "with --expendable, the cluster deletes even the retained snapshots while space is short")
	}
	return nil
}

// droppedFlags lists the flags of the old schedule that kept more than the new one does.
func droppedFlags(old, next wire.SnapSchedule) (flags []string) {
	for i, n := range retentions(&old) {
		if *n > *retentions(&next)[i] {
			flags = append(flags, fmt.Sprintf("--keep-%s %d", retentionNames[i], *n))
		}
	}
	if next.EverySeconds != 0 && shortensARetention(old, next) {
		flags = append(flags, "--every "+intervalText(old.EverySeconds))
	}
	if old.Protected && !next.Protected {
		flags = append(flags, "--protected")
	}
	if old.Expendable && !next.Expendable {
		flags = append(flags, "--expendable")
	}
	return flags
}

// retentionSeconds has the period of each retention. The last ones have none.
var retentionSeconds = []uint64{0, 3600, 24 * 3600, 7 * 24 * 3600, 31 * 24 * 3600, 366 * 24 * 3600}

// shortensARetention reports whether the new interval lets a retention reach less far back. Only periods with a
// snapshot count, so `--every 7d --keep-daily 8` reaches back eight weeks.
func shortensARetention(old, next wire.SnapSchedule) bool {
	for i, n := range retentions(&old) {
		if *n > 0 && max(uint64(next.EverySeconds), retentionSeconds[i]) < uint64(old.EverySeconds) {
			return true
		}
	}
	return false
}

func describeSchedule(b *strings.Builder, s wire.SnapSchedule) {
	if s.EverySeconds == 0 {
		b.WriteString("no schedule\n")
		return
	}
	printable.Writef(b, "every\t%s\n", intervalText(s.EverySeconds))
	for i, n := range retentions(&s) {
		if *n > 0 {
			printable.Writef(b, "keep %s\t%d\n", retentionNames[i], *n)
		}
	}
	if s.Protected {
		b.WriteString("protected\tyes\n")
	}
	if s.Expendable {
		b.WriteString("expendable\tyes\n")
	}
	if s.Paused {
		b.WriteString("paused\tuntil `capstan mirror promote`\n")
	}
}

package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/internal/base/accounts"

	"github.com/spf13/cobra"

	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/history"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/snapsync"
	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/printable"
)

func snapListCmd() *cobra.Command {
	var flags confFlags
	cmd := &cobra.Command{Use: "ls [DIR]", Short: "List snapshots", Args: cobra.MaximumNArgs(1),
		Long: `With DIR it also lists the snapshots of the directories above that have DIR in them.
Without DIR it asks the cluster for all snapshots, including deleted ones that still take space.
That needs an unrestricted key, and shows each path as it was when the snapshot was taken.`}
	flags.add(cmd)
	quick := cmd.Flags().Bool("quick", false, "do not ask the OSDs what the snapshots keep, and for whom")
	inherited := cmd.Flags().Bool("inherited", false, "list the snapshots of the directories above DIR in JSON too")
	return snapVerb(cmd, snapshotTable, func(ctx context.Context, args []string) (list []snapsync.Snapshot, err error) {
		if len(args) > 0 {
			// A program that prunes by the JSON expects only the directory's own.
			asText := cmd.Flag("json").Value.String() == "false"
			return listSnapshotsOf(ctx, args[0], *quick, *inherited || asText && !cmd.Flags().Changed("inherited"))
		}
		err = withSession(ctx, &flags, func(s *vfs.Session) (err error) {
			list, err = snapsync.ListAll(ctx, s.Client, !*quick)
			return err
		})
		return list, err
	})
}

func listSnapshotsOf(ctx context.Context, dir string, quick, inherited bool) (list []snapsync.Snapshot, err error) {
	if quick {
		list, err = snapsync.List(dir, "")
	} else {
		list, err = snapsync.ListInDetail(dir)
	}
	if err != nil || !inherited {
		return list, err
	}
	above, err := history.Inherited(ctx, dir)
	for _, v := range above {
		list = append(list, snapsync.Snapshot{Name: v.Snapshot, ID: v.ID, Path: v.Path, Created: v.Taken,
			Bytes: v.Bytes, Files: v.Files, Inherited: true})
	}
	slices.SortFunc(list, func(a, b snapsync.Snapshot) int { return cmp.Compare(a.ID, b.ID) })
	return list, err
}

func snapshotTable(b *strings.Builder, list []snapsync.Snapshot) {
	userName := accounts.Users().Name
	b.WriteString("CREATED\tSIZE\tFILES\tKEPT\tTAKEN BY\tSNAPSHOT\n")
	for _, s := range list {
		kept, taker := "-", "-"
		if s.SnapDetails != nil {
			kept = report.Size(s.KeptBytes)
		}
		if s.Taker != nil {
			taker = userName(s.Taker.UID)
		}
		if s.Taker != nil && s.Taker.Key != "" {
			taker += " with key " + s.Taker.Key
		}
		printable.Writef(b, "%s\t%s\t%d\t%s\t%s\t%s\n", s.Created.Format(time.RFC3339), report.Size(s.Bytes), s.Files, kept, taker, annotated(s))
	}
}

// annotated is the path of a snapshot with what keeps or threatens it.
func annotated(s snapsync.Snapshot) string {
	text := s.Path
	switch {
	case s.Deleted:
		text += " (deleted)"
	case s.Inherited:
		text += " (of a directory above)"
	case s.Taker == nil:
	case s.Taker.Protected && s.Taker.Expendable:
		text += " (protected, expendable)"
	case s.Taker.Protected:
		text += " (protected)"
	case s.Taker.Expendable:
		text += " (expendable)"
	}
	switch {
	case s.SnapDetails == nil || !s.Held:
		return text
	case len(s.Clones) == 0:
		return text + ", held by cloned files"
	}
	return text + ", held by " + strings.Join(s.Clones, ", ")
}

func snapUsageCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "du DIR|SNAPSHOT_PATH", Short: "Show the space that snapshots take", Args: cobra.ExactArgs(1),
		Long: `It covers the snapshots of DIR and of all directories below it. KEPT is the data of a snapshot that
was overwritten or deleted before the next one was taken, without replicas. Deleting the snapshot frees
the part of it that no older snapshot needs.`}
	own := cmd.Flags().Bool("no-subdirs", false, "leave out the directories below DIR, which saves a walk")
	table := func(b *strings.Builder, list []snapsync.Snapshot) {
		b.WriteString("KEPT\tSIZE\tSNAPSHOT\n")
		var total uint64
		for _, s := range list {
			printable.Writef(b, "%s\t%s\t%s\n", report.Size(s.KeptBytes), report.Size(s.Bytes), s.Path)
			total += s.KeptBytes
		}
		printable.Writef(b, "%s\t\ttotal\n", report.Size(total))
	}
	return snapVerb(cmd, table, func(ctx context.Context, args []string) ([]snapsync.Snapshot, error) {
		depth := uint64(math.MaxUint64)
		if *own {
			depth = 0
		}
		list, err := snapsync.Measure(ctx, args[0], depth)
		return list, partly(err, len(list) > 0 && list[len(list)-1].SnapDetails != nil)
	})
}

type protection struct {
	Path      string `json:"path"`
	Protected bool   `json:"protected"`
}

func snapProtectCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "protect SNAPSHOT_PATH", Short: "Let only root delete a snapshot", Args: cobra.ExactArgs(1),
		Long: "Only root may run it. A schedule that is not protected itself does not delete such a snapshot either."}
	off := cmd.Flags().Bool("off", false, "let the directory's owner delete it again")
	line := func(b *strings.Builder, p protection) {
		if p.Protected {
			printable.Writef(b, "only root may delete %s\n", p.Path)
		} else {
			printable.Writef(b, "the directory's owner may delete %s\n", p.Path)
		}
	}
	return snapVerb(cmd, line, func(_ context.Context, args []string) (protection, error) {
		return protection{args[0], !*off}, snapsync.Protect(args[0], !*off)
	})
}

func snapRemoveTreeCmd() *cobra.Command {
	var copier snapsync.Copier
	cmd := &cobra.Command{Use: "rmtree DIR", Short: "Remove a tree with its snapshots and schedules", Args: cobra.ExactArgs(1),
		Long: `It deletes what rm -r would, and the snapshots and schedules of DIR and of all directories below it.
Snapshots of the directories above keep their copy. It follows no symbolic link, also in DIR itself.`}
	copierFlags(cmd, &copier)
	cmd.Flags().Lookup("jobs").Usage = "entries to remove at a time"
	yes := cmd.Flags().Bool("yes", false, "confirm; without it, only show what would be lost")
	line := func(b *strings.Builder, r snapsync.Removed) {
		printable.Writef(b, "removed %d files, %d directories, %d snapshots and %d schedules\n", r.Files, r.Dirs, r.Snapshots, r.Schedules)
	}
	var endsInSlash bool // as typed, before --direct rewrites it
	cmd.PreRunE = func(_ *cobra.Command, args []string) error {
		endsInSlash = strings.HasSuffix(args[0], "/")
		if last := filepath.Base(args[0]); last == "." || last == ".." { // as from `find .`, or a loop over `ls -a`
			return fmt.Errorf("%q ends with %q, which rm -r refuses too: give the directory by its name", args[0], last)
		}
		return nil
	}
	return snapVerb(cmd, line, func(ctx context.Context, args []string) (snapsync.Removed, error) {
		if !*yes {
			return snapsync.Removed{}, describeLoss(ctx, args[0])
		}
		if endsInSlash && holdsSeveralOwners(args[0]) { // as after /home/$UNSET
			harm := "the path ends in a slash, and this deletes the directories of several users or groups"
			if err := warnAndPause(cmd, harm, "leave out the last slash"); err != nil {
				return snapsync.Removed{}, err
			}
		}
		volume := volumeAt(args[0])
		r, err := copier.RemoveTree(ctx, args[0])
		if volume != "" && r != (snapsync.Removed{}) {
			warnf(cmd, "the keys of that volume are still valid: `capstan volume rm %s` revokes them, "+
				"although it finds no volume", printable.Word(volume))
		}
		return r, partly(err, r != snapsync.Removed{})
	})
}

// The limits of holdsSeveralOwners. A listing tells which entries are directories, so files cost little.
const (
	sampledEntries = 100_000
	sampledParents = 32
)

// holdsSeveralOwners samples the directories of two levels. The removal reports what cannot be read.
func holdsSeveralOwners(path string) bool {
	owners := map[[2]uint32]bool{}
	names := sampleDirectories(path, owners)
	for _, name := range names[:min(len(names), sampledParents)] {
		if len(owners) < 2 {
			sampleDirectories(path+"/"+name, owners)
		}
	}
	return len(owners) > 1
}

// sampleDirectories returns the subdirectories among the first entries of a directory, and notes their owners.
func sampleDirectories(path string, owners map[[2]uint32]bool) (names []string) {
	dir, err := os.OpenFile(path, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return nil
	}
	entries, _ := dir.ReadDir(sampledEntries)
	if dir.Close() != nil {
		return nil
	}
	for _, e := range entries {
		var st syscall.Stat_t
		if e.IsDir() && len(owners) < 2 && syscall.Lstat(path+"/"+e.Name(), &st) == nil {
			owners[[2]uint32{st.Uid, st.Gid}] = true
			names = append(names, e.Name())
		}
	}
	return names
}

func describeLoss(ctx context.Context, dir string) error {
	var files, bytes uint64
	list, searchErr := snapsync.Measure(ctx, dir, math.MaxUint64)
	err := errors.Join(snapsync.Xattr(dir, "ceph.dir.rfiles", "%d", &files), snapsync.Xattr(dir, "ceph.dir.rbytes", "%d", &bytes))
	if err != nil {
		return errors.Join(searchErr, err)
	}
	loss := fmt.Errorf("this would delete %d files (%s) and %d snapshots for good: confirm with --yes", files, report.Size(bytes), len(list))
	return errors.Join(searchErr, loss)
}

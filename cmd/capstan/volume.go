package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"path"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/snapsync"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/accounts"
	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/base/ownrecords"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/printable"
	"github.com/capstan-fs/capstan/internal/base/units"
	"github.com/capstan-fs/capstan/wire"
)

const (
	volumeTimeout = 2 * time.Minute
	sizeHelp      = "limit on the total `size` of the files, such as 10GiB"
)

func volumeCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "volume", Short: "Manage directories with their own quota and key"}
	cmd.AddCommand(volumeCreateCmd(), volumeAdoptCmd(), volumeListCmd(), volumeInfoCmd(), volumeResizeCmd(), volumeRemoveCmd(),
		volumeKeyCmd(), volumePVsCmd())
	return cmd
}

// volumeVerb completes cmd with --conf, --json and an action whose result text formats.
func volumeVerb[T any](cmd *cobra.Command, text func(T) string,
	run func(ctx context.Context, m *volume.Manager, name string) (T, error)) *cobra.Command {
	var f confFlags
	f.add(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		env, err := f.tool()
		if err != nil {
			return err
		}
		// After a signal the session is still closed, so that nobody waits for its caps.
		ctx, stop := signal.NotifyContext(cmd.Context(), os.Interrupt, syscall.SIGTERM)
		defer stop()
		ctx, cancel := context.WithTimeout(ctx, volumeTimeout)
		defer cancel()
		m := volume.NewManager(env)
		result, err := run(ctx, m, cmd.Flags().Arg(0))
		if err := errors.Join(err, m.Close()); err != nil {
			return err
		}
		return printResult(cmd, *asJSON, result, text)
	}
	return cmd
}

func parseVolumeSize(cmd *cobra.Command, flag string) (uint64, error) {
	warnOfBareSize(cmd, "--size", flag)
	if flag == "" {
		return 0, errors.New("--size is missing: give one such as --size 10GiB")
	}
	size, err := units.Bytes(flag)
	if err != nil {
		return 0, fmt.Errorf("--size: %w", err)
	}
	return size, nil
}

// parseLayoutSize returns 0 for a flag that was not given.
func parseLayoutSize(flag, text string) (uint32, error) {
	if text == "" {
		return 0, nil
	}
	size, err := units.Bytes(text)
	if err != nil || size == 0 || size > wire.MaxObjectBytes {
		return 0, fmt.Errorf("%s %q: give a size from 64KiB to 64MiB", flag, text)
	}
	return uint32(size), nil
}

func volumeSize(v volume.Info) string {
	if v.Size == 0 {
		return "-"
	}
	return report.Size(v.Size)
}

// adoptedText says what an adopted volume stands for.
func adoptedText(v volume.Info) string {
	text := printable.Escape(cmp.Or(v.Snapshot, v.Path))
	if v.ReadOnly {
		text += " (read-only)"
	}
	if v.Problem != "" {
		text += ", but " + v.Problem
	}
	return text
}

func volumeSummary(v volume.Info) string {
	return fmt.Sprintf("volume %s has %s at %s", v.Name, report.Size(v.Size), v.Path)
}

func volumeFiles(v volume.Info) string {
	if v.MaxFiles == 0 {
		return strconv.FormatUint(v.Files, 10)
	}
	return fmt.Sprintf("%d/%d", v.Files, v.MaxFiles)
}

// maxFilesFlag adds --max-files. The result returns nil unless it was given.
func maxFilesFlag(cmd *cobra.Command) func() *uint64 {
	n := cmd.Flags().Uint64("max-files", 0, "limit on files, directories and links; 0: none (default: size / 4 KiB)")
	return func() *uint64 {
		if !cmd.Flags().Changed("max-files") {
			return nil
		}
		return n
	}
}

func volumeCreateCmd() *cobra.Command {
	var spec volume.Spec
	cmd := &cobra.Command{Use: "create NAME --size SIZE", Short: "Create a volume", Args: cobra.ExactArgs(1),
		Long: `Creates /volumes/NAME with a quota and, in a secure cluster, a key. It succeeds if the
volume exists with the same limits. Space is not reserved.`}
	size := cmd.Flags().String("size", "", sizeHelp)
	mode := cmd.Flags().String("mode", "755", "octal permissions of its directory")
	maxFiles := maxFilesFlag(cmd)
	cmd.Flags().Var(accountValue{&spec.UID, accounts.Users()}, "uid", "`name` or number of its directory's owner")
	cmd.Flags().Var(accountValue{&spec.GID, accounts.Groups()}, "gid", "`name` or number of its directory's group")
	cmd.Flags().StringVar(&spec.Layout.Pool, "pool", "", "`name` of the data pool for its files")
	stripeCount := cmd.Flags().Uint("stripe-count", 0, "objects that take turns in a file (default: 1)")
	stripeUnit := cmd.Flags().String("stripe-unit", "", "`size` that goes to one object before the next (default: the object size)")
	objectSize := cmd.Flags().String("object-size", "", "`size` of the objects of its files (default: 4MiB)")
	return volumeVerb(cmd, volumeSummary, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		bits, err := strconv.ParseUint(*mode, 8, 12)
		if err != nil || bits == 0 {
			return volume.Info{}, fmt.Errorf("--mode %q: give an octal number from 1 to 7777", *mode)
		}
		if spec.Size, err = parseVolumeSize(cmd, *size); err != nil {
			return volume.Info{}, err
		}
		if *stripeCount > wire.MaxStripeCount {
			return volume.Info{}, fmt.Errorf("--stripe-count %d: the limit is %d", *stripeCount, wire.MaxStripeCount)
		}
		spec.Layout.StripeCount = uint32(*stripeCount)
		if spec.Layout.StripeUnit, err = parseLayoutSize("--stripe-unit", *stripeUnit); err != nil {
			return volume.Info{}, err
		}
		if spec.Layout.ObjectSize, err = parseLayoutSize("--object-size", *objectSize); err != nil {
			return volume.Info{}, err
		}
		spec.Name, spec.Mode, spec.MaxFiles = name, uint32(bits), maxFiles()
		v, err := m.Create(ctx, spec)
		given, top := cmd.Flags().Changed, v.Top
		if err == nil && (given("uid") && top.UID != spec.UID || given("gid") && top.GID != spec.GID || given("mode") && top.Mode != spec.Mode) {
			warnf(cmd, "the volume exists already, and keeps the owner %d:%d and the mode %o: change them with chown and chmod on %s",
				top.UID, top.GID, top.Mode, v.Path)
		}
		return v, err
	})
}

func volumeAdoptCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "adopt NAME PATH", Short: "Let pods and keys use an existing directory as a volume", Args: cobra.ExactArgs(2),
		Long: `PATH begins at the root of the file system, not at a mount point. It may also be a snapshot,
DIR/.snap/NAME. Nothing is moved or changed, and removing the volume leaves every file.`}
	readOnly := cmd.Flags().Bool("ro", false, "let its users only read")
	line := func(v volume.Info) string { return "volume " + v.Name + " stands for " + adoptedText(v) }
	return volumeVerb(cmd, line, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		v, err := m.Adopt(ctx, name, cmd.Flags().Arg(1), *readOnly)
		snapshot := path.Base(v.Snapshot)
		if err == nil && (strings.HasPrefix(snapshot, snapsync.ScheduledPrefix) || strings.HasPrefix(snapshot, string(mirrorname.Received))) {
			cmd.PrintErrln("warning: its schedule or mirror deletes that snapshot in time, and the volume's data with it: adopt a snapshot of your own")
		}
		return v, err
	})
}

func volumeListCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List volumes", Args: cobra.NoArgs}
	table := func(list []volume.Info) string {
		rows := []string{"NAME\tSIZE\tUSED\tFILES\tCREATED"}
		anyAdopted := slices.ContainsFunc(list, func(v volume.Info) bool { return v.Adopted })
		if anyAdopted {
			rows[0] += "\tADOPTED"
		}
		for _, v := range list {
			cells := []string{v.Name, volumeSize(v), report.Size(v.Used), volumeFiles(v), v.Created.Format(time.DateOnly)}
			if v.Adopted {
				cells = append(cells, adoptedText(v))
			} else if anyAdopted {
				cells = append(cells, "-")
			}
			rows = append(rows, strings.Join(cells, "\t"))
		}
		return strings.Join(rows, "\n")
	}
	return volumeVerb(cmd, table, func(ctx context.Context, m *volume.Manager, _ string) ([]volume.Info, error) {
		return m.List(ctx)
	})
}

func volumeInfoCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "info NAME", Short: "Show a volume's limits and usage", Args: cobra.ExactArgs(1)}
	lines := func(v volume.Info) string {
		text := fmt.Sprintf("name\t%s\npath\t%s\nsize\t%s\nused\t%s\nfiles\t%s\ncreated\t%s", v.Name, printable.Escape(v.Path),
			volumeSize(v), report.Size(v.Used), volumeFiles(v), v.Created.Format(time.RFC3339))
		if l := v.Layout; l.Pool != "" {
			text += fmt.Sprintf("\nlayout\tpool %s, objects of %s, %d stripes of %s", printable.Escape(l.Pool),
				report.Size(uint64(l.ObjectSize)), l.StripeCount, report.Size(uint64(l.StripeUnit)))
		}
		if v.Adopted {
			text += "\nadopted\t" + adoptedText(v)
		}
		return text
	}
	return volumeVerb(cmd, lines, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		return m.Get(ctx, name)
	})
}

func volumeResizeCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "resize NAME --size SIZE", Short: "Grow or shrink a volume", Args: cobra.ExactArgs(1)}
	flag, maxFiles := cmd.Flags().String("size", "", sizeHelp), maxFilesFlag(cmd)
	return volumeVerb(cmd, volumeSummary, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		size, err := parseVolumeSize(cmd, *flag)
		if err != nil {
			return volume.Info{}, err
		}
		limit := maxFiles()
		old, oldErr := m.Get(ctx, name) // Resize has the better message for a failure
		resized, err := m.Resize(ctx, name, size, limit)
		if lifted := oldErr == nil && err == nil && old.MaxFiles != 0 && resized.MaxFiles == 0; lifted && !cmd.Flags().Changed("json") {
			warnf(cmd, "%s had a limit of %d files", name, old.MaxFiles)
		}
		return resized, err
	})
}

func volumeRemoveCmd() *cobra.Command {
	type removal struct {
		Name    string `json:"name"`
		Removed bool   `json:"removed"`
		Kept    string `json:"kept,omitempty"` // what an adopted volume stood for
	}
	cmd := &cobra.Command{Use: "rm NAME", Short: "Delete a volume with all its files", Args: cobra.ExactArgs(1),
		Long: `Revokes the volume's keys, which ends its mounts, and returns. The files are deleted in
the background, and so are its snapshots, except for those of Kubernetes. This cannot be undone.
An adopted volume loses only its name and its keys, and its files stay.`}
	line := func(r removal) string {
		if r.Kept != "" {
			return "removed volume " + r.Name + " and its keys; it stood for " + printable.Escape(r.Kept) + ", which is not changed"
		}
		return "removed volume " + r.Name + "; its space is freed in the background"
	}
	return volumeVerb(cmd, line, func(ctx context.Context, m *volume.Manager, name string) (removal, error) {
		v, err := m.Get(ctx, name)
		if err != nil && !errors.Is(err, volume.ErrNotFound) { // Remove completes an interrupted removal
			return removal{}, err
		}
		r := removal{Name: name, Removed: true}
		if v.Adopted {
			r.Kept = cmp.Or(v.Snapshot, v.Path)
		}
		return r, m.Remove(ctx, name)
	})
}

func volumeKeyCmd() *cobra.Command {
	type keyFile struct {
		File   string `json:"file,omitempty"`
		Config string `json:"config,omitempty"`
	}
	cmd := &cobra.Command{Use: "key NAME --out FILE", Short: "Write a configuration that mounts only this volume", Args: cobra.ExactArgs(1)}
	out := cmd.Flags().String("out", "", "new `file` for the configuration, or - for standard output")
	text := func(k keyFile) string {
		if k.File == "" {
			return strings.TrimSpace(k.Config)
		}
		return "wrote " + k.File
	}
	return volumeVerb(cmd, text, func(ctx context.Context, m *volume.Manager, name string) (keyFile, error) {
		if *out == "" {
			return keyFile{}, errors.New("volume key: --out FILE names the configuration to write")
		}
		c, err := m.Config(ctx, name, "")
		switch {
		case err != nil:
			return keyFile{}, err
		case !c.HasKey():
			v, err := m.Get(ctx, name)
			return keyFile{}, cmp.Or(err, fmt.Errorf("this cluster is open and has no keys: mount with -o subdir=%s", printable.Escape(v.Path)))
		case *out == "-":
			return keyFile{Config: c.Text()}, nil
		}
		if _, err := os.Lstat(*out); !errors.Is(err, fs.ErrNotExist) {
			return keyFile{}, errors.Join(err, fmt.Errorf("%s is not a new file: choose another --out", *out))
		}
		return keyFile{File: *out}, c.Save(*out)
	})
}

// printResult prints JSON, or else the result's text with its columns aligned.
func printResult[T any](cmd *cobra.Command, asJSON bool, result T, text func(T) string) error {
	if asJSON {
		return printJSON(cmd, result)
	}
	w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
	_, err := fmt.Fprintln(w, text(result))
	return errors.Join(err, w.Flush())
}

// volumeAt names the volume that a local directory may be, or returns "".
func volumeAt(dir string) string {
	name, _ := strings.CutPrefix(localmount.PathInFileSystem(dir), "/"+ownrecords.Volumes+"/")
	if strings.Contains(name, "/") {
		return ""
	}
	return name
}

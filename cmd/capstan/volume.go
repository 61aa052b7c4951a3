package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"

	"github.com/capstan-fs/capstan/internal/base/accounts"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/internal/app/cluster/report"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/units"
)

const (
	volumeTimeout = 2 * time.Minute
	sizeHelp      = "limit on the total `size` of the files, such as 10GiB"
)

func volumeCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "volume", Short: "Manage directories with their own quota and key"}
	cmd.AddCommand(volumeCreateCmd(), volumeListCmd(), volumeInfoCmd(), volumeResizeCmd(), volumeRemoveCmd(), volumeKeyCmd())
	return cmd
}

// volumeVerb completes cmd with --conf, --json and an action whose result text formats.
func volumeVerb[T any](cmd *cobra.Command, text func(T) string,
	run func(ctx context.Context, m *volume.Manager, name string) (T, error)) *cobra.Command {
	var f confFlags
	f.add(cmd)
	asJSON := cmd.Flags().Bool("json", false, "print JSON")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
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
		result, err := run(ctx, m, strings.Join(args, ""))
		if err := errors.Join(err, m.Close()); err != nil {
			return err
		}
		if *asJSON {
			return printJSON(cmd, result)
		}
		w := tabwriter.NewWriter(cmd.OutOrStdout(), 0, 0, 2, ' ', 0)
		_, err = fmt.Fprintln(w, text(result))
		return errors.Join(err, w.Flush())
	}
	return cmd
}

func parseVolumeSize(flag string) (uint64, error) {
	if flag == "" {
		return 0, errors.New("--size is missing: give one such as --size 10GiB")
	}
	size, err := units.Bytes(flag)
	if err != nil {
		return 0, fmt.Errorf("--size: %w", err)
	}
	return size, nil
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
	return volumeVerb(cmd, volumeSummary, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		bits, err := strconv.ParseUint(*mode, 8, 12)
		if err != nil || bits == 0 {
			return volume.Info{}, fmt.Errorf("--mode %q: give an octal number from 1 to 7777", *mode)
		}
		if spec.Size, err = parseVolumeSize(*size); err != nil {
			return volume.Info{}, err
		}
		spec.Name, spec.Mode, spec.MaxFiles = name, uint32(bits), maxFiles()
		return m.Create(ctx, spec)
	})
}

func volumeListCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "ls", Short: "List volumes", Args: cobra.NoArgs}
	table := func(list []volume.Info) string {
		rows := []string{"NAME\tSIZE\tUSED\tFILES\tCREATED"}
		for _, v := range list {
			cells := []string{v.Name, report.Size(v.Size), report.Size(v.Used), volumeFiles(v), v.Created.Format(time.DateOnly)}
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
		return fmt.Sprintf("name\t%s\npath\t%s\nsize\t%s\nused\t%s\nfiles\t%s\ncreated\t%s", v.Name, v.Path,
			report.Size(v.Size), report.Size(v.Used), volumeFiles(v), v.Created.Format(time.RFC3339))
	}
	return volumeVerb(cmd, lines, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		return m.Get(ctx, name)
	})
}

func volumeResizeCmd() *cobra.Command {
	cmd := &cobra.Command{Use: "resize NAME --size SIZE", Short: "Grow or shrink a volume", Args: cobra.ExactArgs(1)}
	flag, maxFiles := cmd.Flags().String("size", "", sizeHelp), maxFilesFlag(cmd)
	return volumeVerb(cmd, volumeSummary, func(ctx context.Context, m *volume.Manager, name string) (volume.Info, error) {
		size, err := parseVolumeSize(*flag)
		if err != nil {
			return volume.Info{}, err
		}
		return m.Resize(ctx, name, size, maxFiles())
	})
}

func volumeRemoveCmd() *cobra.Command {
	type removal struct {
		Name    string `json:"name"`
		Removed bool   `json:"removed"`
	}
	cmd := &cobra.Command{Use: "rm NAME", Short: "Delete a volume with all its files", Args: cobra.ExactArgs(1),
		Long: `Revokes the volume's keys, which ends its mounts, and returns. The files are deleted in
the background, and so are its snapshots, except for those of Kubernetes. This cannot be undone.`}
	line := func(r removal) string { return "removed volume " + r.Name + "; its space is freed in the background" }
	return volumeVerb(cmd, line, func(ctx context.Context, m *volume.Manager, name string) (removal, error) {
		return removal{name, true}, m.Remove(ctx, name)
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
			return keyFile{}, fmt.Errorf("this cluster is open and has no keys: mount with -o subdir=%s", volume.Path(name))
		case *out == "-":
			return keyFile{Config: c.Text()}, nil
		}
		if _, err := os.Lstat(*out); !errors.Is(err, fs.ErrNotExist) {
			return keyFile{}, errors.Join(err, fmt.Errorf("%s is not a new file: choose another --out", *out))
		}
		return keyFile{File: *out}, c.Save(*out)
	})
}

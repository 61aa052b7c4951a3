package main

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/cluster/connect"
	"github.com/capstan-fs/capstan/internal/cluster/dev"
	"github.com/capstan-fs/capstan/internal/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/cluster/mount"
	"github.com/capstan-fs/capstan/internal/cluster/proc"
	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/logs"
)

// mountLimit bounds how long a mount in the background may take to come up. A cluster that is
// recovering answers later; then -f shows what it waits for.
const mountLimit = 60 * time.Second

func mountCmd() *cobra.Command {
	var f confFlags
	var options, logFile, subdir string
	var foreground bool
	cmd := &cobra.Command{Use: "mount MOUNTPOINT", Short: "Mount the volume", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			o, err := mount.ParseOptions(options, false)
			if err != nil {
				return err
			}
			if o.Remount {
				return fuse.Remount(args[0], o.Kernel)
			}
			if subdir != "" {
				if o.Subdir, err = mount.CleanSubdir(subdir); err != nil {
					return err
				}
			}
			if f.path == "" {
				f.path = o.Conf
			}
			if logFile != "" {
				o.Log = logFile
			}
			c, err := f.load()
			if err != nil {
				return err
			}
			mnt, err := filepath.Abs(args[0])
			if err != nil {
				return err
			}
			if foreground {
				return mountHere(cmd.Context(), c, mnt, o)
			}
			err = mountSpawn(&f, c, mnt, "", o, false)
			sayWrong(cmd, c)
			return err
		}}
	f.add(cmd, "log_level", "dirty_expire", "dirty_max", "read_spread", "caps_wanted_delay", "metrics_listen", "slow_op")
	cmd.Flags().StringVarP(&options, "options", "o", "", "mount `options`, such as ro,allow_other")
	cmd.Flags().BoolVarP(&foreground, "foreground", "f", false, "stay in the foreground")
	cmd.Flags().StringVar(&subdir, "subdir", "", "mount this `directory` of the volume instead of its root")
	cmd.Flags().StringVar(&logFile, "log", "", "log `file` (default: in log/ beside --conf, or /var/log/capstan)")
	return cmd
}

// mountSpawn mounts in a process of its own and returns when the mount is there. source, when
// not empty, is shown as what is mounted. dry stops short of mounting.
func mountSpawn(f *confFlags, c *conf.Config, mnt, source string, o mount.Options, dry bool) error {
	// Mistakes that can be seen from here are told without a second process.
	mnt, err := filepath.Abs(mnt)
	if err != nil {
		return err
	}
	if err := localmount.CheckMountpoint(mnt); err != nil {
		return err
	}
	if err := localmount.CheckFUSE(); err != nil {
		return err
	}
	path, err := filepath.Abs(conf.Find(f.path))
	if err != nil || dry {
		return err
	}
	if o.Log == "" {
		if o.Log, err = logs.MountFile(path, mnt); err != nil {
			return err
		}
	}
	kernel := o.Kernel
	if source != "" && !strings.Contains(source, ",") {
		kernel = strings.TrimPrefix(kernel+",fsname="+source, ",")
	}
	again := []string{"mount", "-f", "--conf", path, "-o", kernel}
	if o.Subdir != "" {
		again = append(again, "--subdir", o.Subdir)
	}
	again = append(again, f.over.Args()...)
	_, _, err = proc.Spawn(o.Log, mountLimit, append(again, mnt)...)
	return err
}

func mountHere(ctx context.Context, c *conf.Config, mnt string, o mount.Options) error {
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return err
	}
	env, err := connect.NewEnv(c, log)
	if err != nil {
		return err
	}
	env.ServeMetrics()
	m, err := mount.StartSubdir(ctx, env, mnt, o.Subdir, o.Kernel)
	if err != nil {
		return err
	}
	dev.LogSeededBugs(log, c)
	log.Info().Str("mountpoint", mnt).Int("pid", os.Getpid()).Msg("mounted")
	proc.NotifyParent(mnt, nil)
	select {
	case <-ctx.Done():
	case <-m.Done:
	}
	stopCtx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
	defer cancel()
	note, err := m.Unmount(stopCtx)
	if note != "" {
		log.Warn().Msg(note)
	}
	return err
}

func umountCmd() *cobra.Command {
	var lazy, force bool
	cmd := &cobra.Command{Use: "umount MOUNTPOINT", Short: "Unmount a volume", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			switch {
			case force:
				return localmount.Unmount(args[0], localmount.Force)
			case lazy:
				return localmount.Unmount(args[0], localmount.Lazy)
			}
			return localmount.FlushAndUnmount(cmd.Context(), args[0], func(err error) { cmd.PrintErrln("warning:", err) })
		}}
	cmd.Flags().BoolVar(&lazy, "lazy", false, "detach now and finish at the last close")
	cmd.Flags().BoolVar(&force, "force", false, "abort a hung mount, losing unwritten data")
	return cmd
}

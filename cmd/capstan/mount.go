package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/cluster/connect"
	"github.com/capstan-fs/capstan/internal/cluster/dev"
	"github.com/capstan-fs/capstan/internal/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/cluster/mount"
	"github.com/capstan-fs/capstan/internal/cluster/proc"
	"github.com/capstan-fs/capstan/internal/conf"
	"github.com/capstan-fs/capstan/internal/lean"
	"github.com/capstan-fs/capstan/internal/logs"
)

// mountLimit bounds how long a mount in the background may take to come up. A cluster that is
// recovering answers later; then -f shows what it waits for.
const mountLimit = 60 * time.Second

func mountCmd() *cobra.Command {
	var f confFlags
	var options, logFile, subdir string
	var foreground, takeover bool
	cmd := &cobra.Command{Use: "mount MOUNTPOINT", Short: "Mount the file system", Args: cobra.ExactArgs(1),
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
			if takeover {
				err := takeOver(cmd, &f, args[0], o, foreground)
				if _, complete := errors.AsType[proc.ChildError](err); err != nil && !complete {
					return fmt.Errorf("take over %s: %w", args[0], err)
				}
				return err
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
				spec, err := mountSpec(&f, mnt, o)
				if err != nil {
					return err
				}
				return mountHere(cmd.Context(), c, spec, guard.Inherited())
			}
			err = mountSpawn(&f, c, mnt, "", o, false)
			sayWrong(cmd, c)
			return err
		}}
	f.add(cmd, "log_level", "dirty_expire", "dirty_max", "read_spread", "caps_wanted_delay", "metrics_listen", "slow_op")
	cmd.Flags().StringVarP(&options, "options", "o", "", "mount `options`, such as ro,allow_other")
	cmd.Flags().BoolVarP(&foreground, "foreground", "f", false, "stay in the foreground")
	cmd.Flags().BoolVar(&takeover, "takeover", false, "replace the process of a running mount")
	cmd.Flags().StringVar(&subdir, "subdir", "", "mount this `directory` instead of the root")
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
	if source != "" && !strings.Contains(source, ",") {
		o.Kernel = strings.TrimPrefix(o.Kernel+",fsname="+source, ",")
	}
	spec, err := mountSpec(f, mnt, o)
	if err != nil || dry {
		return err
	}
	return spawnMount(spec)
}

func mountSpec(f *confFlags, mnt string, o mount.Options) (mount.Spec, error) {
	path, err := filepath.Abs(conf.Find(f.path))
	return mount.Spec{Mountpoint: mnt, Conf: path, Subdir: o.Subdir, Options: o.Kernel,
		Restart: o.Restart, Flags: f.over.Args(), Log: o.Log}, err
}

func spawnMount(spec mount.Spec, extra ...string) (err error) {
	if spec.Log == "" {
		if spec.Log, err = logs.MountFile(spec.Conf, spec.Mountpoint); err != nil {
			return err
		}
	}
	began := time.Now()
	pid, _, err := proc.Spawn(spec.Log, mountLimit, spec.Args(extra...)...)
	if err != nil && pid > 0 && time.Since(began) >= mountLimit {
		// It must not mount after we have reported a failure.
		err = errors.Join(err, syscall.Kill(pid, syscall.SIGTERM))
	}
	return err
}

func mountHere(ctx context.Context, c *conf.Config, spec mount.Spec, from *guard.Inheritance) error {
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return err
	}
	env, err := connect.NewEnv(c, log)
	if err != nil {
		return err
	}
	mnt := spec.Mountpoint
	m, err := startMount(ctx, env, spec, from)
	if err != nil {
		return err
	}
	dev.LogSeededBugs(log, c)
	log.Info().Str("mountpoint", mnt).Int("pid", os.Getpid()).Msg("mounted")
	proc.NotifyParent(mnt, nil)
	lean.Processors(ctx, 0) // with an idle one, each request would wake a second thread
	go lean.ReleaseWhenIdle(ctx)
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
	cmd := &cobra.Command{Use: "umount MOUNTPOINT", Short: "Unmount the file system", Args: cobra.ExactArgs(1),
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

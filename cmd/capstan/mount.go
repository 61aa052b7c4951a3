package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/dev"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/direct"
	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

func mountCmd() *cobra.Command {
	var f confFlags
	var options []string
	var logFile, subdir string
	var foreground, takeover bool
	cmd := &cobra.Command{Use: "mount MOUNTPOINT", Short: "Mount the file system", Args: cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			warn := func(note string) { cmd.PrintErrln("warning:", note) }
			o, err := mount.ParseCommandOptions(options, false)
			err = cmp.Or(err, direct.CheckSubdir(subdir))
			for _, option := range fuse.SplitOptions(strings.Join(options, ",")) {
				if typed, isSubdir := strings.CutPrefix(option, "subdir="); isSubdir {
					err = cmp.Or(err, direct.CheckSubdir(typed))
				}
			}
			if err == nil && subdir != "" {
				subdir, err = mount.CleanSubdir(subdir)
			}
			if err == nil {
				err = errors.Join(agree(&o.Subdir, subdir, "subdir"), agree(&o.Conf, f.path, "conf"), agree(&o.Log, logFile, "log"))
			}
			if err != nil {
				return err
			}
			if f.path = o.Conf; o.Remount {
				return remount(cmd.Context(), args[0], o, warn)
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
			mnt, err := fullpath.Of(args[0])
			if err != nil {
				return err
			}
			if foreground {
				spec, err := mountSpec(&f, mnt, o)
				if err == nil && o.Log != "" {
					err = logTo(o.Log)
				}
				if err != nil {
					return err
				}
				for _, note := range fuse.IgnoredOptions(o.Kernel) {
					warn(note)
				}
				return mountHere(cmd.Context(), c, spec, guard.Inherited())
			}
			err = mountSpawn(cmd.Context(), &f, mnt, "", o, false, warn)
			sayWrong(cmd, c)
			return err
		}}
	f.add(cmd, "log_level", "dirty_expire", "dirty_max", "read_spread", "caps_wanted_delay", "metrics_listen", "slow_op")
	cmd.Flags().StringArrayVarP(&options, "options", "o", nil, "mount `options`, such as ro,allow_other")
	cmd.Flags().BoolVarP(&foreground, "foreground", "f", false, "stay in the foreground")
	cmd.Flags().BoolVar(&takeover, "takeover", false, "replace the process of a running mount")
	cmd.Flags().StringVar(&subdir, "subdir", "", "mount this `directory` instead of the root")
	cmd.Flags().StringVar(&logFile, "log", "", "log `file` (default: in log/ beside --conf, or /var/log/capstan)")
	return cmd
}

// mountSpawn mounts in a process of its own and returns when the mount is there. source, when
// not empty, is shown as what is mounted. dry stops short of mounting.
func mountSpawn(ctx context.Context, f *confFlags, mnt, source string, o mount.Options, dry bool, warn func(string)) error {
	// Mistakes that can be seen from here are told without a second process.
	mnt, err := fullpath.Of(mnt)
	if err != nil {
		return err
	}
	if source != "" && fsnameOf(o) == "" && !strings.Contains(source, `"`) {
		if strings.Contains(source, ",") {
			source = `"` + source + `"`
		}
		o.Kernel = strings.TrimPrefix(o.Kernel+",fsname="+source, ",")
	}
	spec, err := mountSpec(f, mnt, o)
	if err == nil {
		err = spec.CheckHost()
	}
	if err != nil || dry {
		return err
	}
	for _, note := range fuse.IgnoredOptions(o.Kernel) {
		warn(note)
	}
	// An automounter's caller waits for the result, and its trigger would stop a detached process.
	if spec.Startup.Background = o.Startup.Background && !localmount.IsAutomount(mnt); spec.Startup.Background {
		return spawnInBackground(ctx, spec, warn)
	}
	return spawnMount(ctx, spec, warn)
}

func mountSpec(f *confFlags, mnt string, o mount.Options) (mount.Spec, error) {
	path, err := fullpath.Of(conf.Find(f.path))
	if err == nil && o.Log != "" {
		o.Log, err = fullpath.Of(o.Log)
	}
	return mount.Spec{Mountpoint: mnt, Conf: path, Subdir: o.Subdir, Options: o.Kernel, Cache: o.Cache,
		Restart: o.Restart, Flags: f.over.Args(), Log: o.Log, Startup: o.Startup}, err
}

func mountHere(ctx context.Context, c *conf.Config, spec mount.Spec, from *guard.Inheritance) error {
	logs.CopyWarningsToJournal()
	log, err := connect.Logger(c.LogLevel, os.Stderr)
	if err != nil {
		return err
	}
	env, err := connect.NewEnv(c, log)
	if err != nil {
		return err
	}
	if err := os.Chdir("/"); err != nil { // or the file system of the caller's directory stays busy
		return err
	}
	mnt := spec.Mountpoint
	starting, started := ctx, func() {}
	if from == nil && !spec.Startup.Background { // it must not mount after its command has failed
		starting, started = proc.WhileAwaited(ctx)
	}
	m, err := startMount(starting, env, spec, from)
	started()
	if err != nil {
		return err
	}
	if err := errors.Join(localmount.MarkNetwork(ctx, mnt), localmount.PrepareShutdown(ctx)); err != nil {
		log.Warn().Err(err).Msg("at shutdown, systemd may stop the network before it unmounts")
	}
	dev.LogSeededBugs(log, c)
	log.Info().Str("mountpoint", mnt).Int("pid", os.Getpid()).Msg("mounted")
	proc.NotifyParent(mnt, nil)
	lean.Processors(ctx, 0) // with an idle one, each request would wake a second thread
	lean.CollectBuffersEarly()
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

package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/app/cluster/proc"
	"github.com/capstan-fs/capstan/internal/base/logs"
)

const (
	// mountLimit bounds the start of a mount process, unless an option tells it to wait.
	mountLimit = 60 * time.Second
	// mountPatience is how long a mount may take before the command says that it waits.
	mountPatience = 5 * time.Second
)

// mountArgs chooses the log file, and returns the arguments of the mount's first process.
func mountArgs(spec *mount.Spec, extra ...string) (args []string, err error) {
	if spec.Log == "" {
		spec.Log, err = logs.MountFile(spec.Conf, spec.Mountpoint)
	}
	if options := spec.Startup.String(); options != "" {
		extra = append(extra, "-o", options)
	}
	return spec.Args(extra...), err
}

// spawnMount starts a mount process and waits until it serves the mount.
func spawnMount(ctx context.Context, spec mount.Spec, warn func(string)) error {
	args, err := mountArgs(&spec)
	if err != nil {
		return err
	}
	limit := mountLimit
	if spec.Startup.Wait {
		limit = 0 // the process keeps to mount_timeout itself
		defer time.AfterFunc(mountPatience, func() { warn("waiting for the cluster; see " + spec.Log) }).Stop()
	}
	pid, err := proc.SpawnAttached(ctx, scopeForLogin(ctx, warn), spec.Log, limit, args...)
	return stopIfLate(pid, err)
}

// spawnSuccessor starts the process of a takeover. Ctrl-C must not reach it, or it would unmount.
func spawnSuccessor(ctx context.Context, spec mount.Spec, warn func(string)) error {
	args, err := mountArgs(&spec, "--takeover")
	if err != nil {
		return err
	}
	pid, err := proc.SpawnThrough(ownScope(ctx, warn), spec.Log, mountLimit, args...)
	return stopIfLate(pid, err)
}

func ownScope(ctx context.Context, warn func(string)) []string {
	scope, err := localmount.OwnScope(ctx)
	if err != nil {
		warn(fmt.Sprintf("systemd may end the mount together with this job or login: %v", err))
	}
	return scope
}

// scopeForLogin takes a mount by hand out of its login, which a shutdown ends before the services on the mount.
func scopeForLogin(ctx context.Context, warn func(string)) []string {
	if !localmount.InScope() {
		return nil
	}
	return ownScope(ctx, warn)
}

// stopIfLate keeps a process from mounting after its command has reported a failure.
func stopIfLate(pid int, err error) error {
	if errors.Is(err, proc.ErrNotReady) {
		err = errors.Join(err, syscall.Kill(pid, syscall.SIGTERM))
	}
	return err
}

// spawnInBackground starts a mount process and leaves it to wait for the cluster, as NFS's bg does.
func spawnInBackground(ctx context.Context, spec mount.Spec, warn func(string)) error {
	args, err := mountArgs(&spec)
	if err != nil {
		return err
	}
	pid, err := proc.SpawnThrough(scopeForLogin(ctx, warn), spec.Log, mountPatience, args...)
	if errors.Is(err, proc.ErrNotReady) {
		warn(fmt.Sprintf("%s is not mounted yet: process %d waits for the cluster; see %s", spec.Mountpoint, pid, spec.Log))
		return nil
	}
	return err
}

// agree merges a flag into the mount option of the same name.
func agree(option *string, flag, name string) error {
	if flag == "" {
		return nil
	}
	if *option != "" && *option != flag {
		return fmt.Errorf("--%s %s and -o %[1]s=%[3]s contradict each other", name, flag, *option)
	}
	*option = flag
	return nil
}

// logTo makes a file the standard error of a mount in the foreground.
func logTo(path string) error {
	f, err := os.OpenFile(path, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return err
	}
	return errors.Join(unix.Dup3(int(f.Fd()), unix.Stderr, 0), f.Close())
}

func fsnameOf(o mount.Options) string {
	for _, option := range fuse.SplitOptions(o.Kernel) {
		if name, ok := strings.CutPrefix(option, "fsname="); ok {
			return strings.Trim(name, `"`)
		}
	}
	return ""
}

// isMountedAs reports whether dir has a live mount with that fsname=. `mount -a` cannot tell, because
// it looks for the source in fstab.
func isMountedAs(dir, fsname string) bool {
	m, err := localmount.At(dir)
	return err == nil && m != nil && m.Source == fsname && !localmount.Covers(dir) && localmount.CheckMountpoint(dir) != nil
}

// remount changes a mount's flags, and names the other options that it cannot apply. mount(8) repeats
// those of fstab, so they are no error.
func remount(ctx context.Context, dir string, o mount.Options, warn func(string)) error {
	if err := fuse.Remount(dir, o.Kernel); err != nil {
		return err
	}
	ignored := append(fuse.FixedOptions(o.Kernel), o.Cache.Options()...)
	if len(ignored) == 0 && !o.Restart && o.Subdir == "" && o.Log == "" {
		return nil
	}
	running, err := mount.SpecOf(ctx, dir)
	if err != nil {
		warn(fmt.Sprintf("a remount changes only the flags of mount(8), and %s cannot be asked for its other options: %v", dir, err))
		return nil
	}
	ignored = slices.DeleteFunc(ignored, func(option string) bool { return slices.Contains(fuse.SplitOptions(running.Options), option) })
	if o.Restart && !running.Restart {
		ignored = append(ignored, "restart")
	}
	if o.Subdir != "" && o.Subdir != running.Subdir {
		ignored = append(ignored, "subdir=/"+o.Subdir)
	}
	if o.Log != "" && o.Log != running.Log {
		ignored = append(ignored, "log="+o.Log)
	}
	if len(ignored) > 0 {
		warn(fmt.Sprintf("a remount cannot apply %s: unmount and mount again", strings.Join(ignored, ",")))
	}
	return nil
}

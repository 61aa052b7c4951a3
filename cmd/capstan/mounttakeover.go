package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"github.com/capstan-fs/capstan/fuse/guard"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
)

// takeOver replaces the process of the mount at dir. What the command line does not give is as it
// was for that process.
func takeOver(cmd *cobra.Command, f *confFlags, dir string, o mount.Options, foreground bool) error {
	old, err := mount.SpecOf(cmd.Context(), dir)
	if err != nil {
		return err
	}
	if cmp.Or(o.Kernel, old.Options) != old.Options && o.Kernel+",idmap" != old.Options || cmp.Or(o.Subdir, old.Subdir) != old.Subdir {
		return errors.New("a takeover cannot change the subdirectory, or any option but restart, conf, log and the cache")
	}
	for _, flag := range old.Flags {
		name, value, _ := strings.Cut(strings.TrimPrefix(flag, "--"), "=")
		if cmd.Flags().Changed(name) {
			continue
		}
		if err := cmd.Flags().Set(name, value); err != nil {
			return fmt.Errorf("%s of the running mount: %w", flag, err)
		}
	}
	f.path = cmp.Or(f.path, old.Conf)
	c, err := f.load()
	if err != nil {
		return err
	}
	if dir, err = fullpath.Of(dir); err != nil {
		return err
	}
	spec, err := mountSpec(f, dir, mount.Options{Kernel: old.Options, Subdir: old.Subdir,
		Restart: o.Restart || old.Restart, Log: cmp.Or(o.Log, old.Log), Cache: cmp.Or(o.Cache, old.Cache)})
	if err != nil {
		return err
	}
	if !foreground {
		return spawnSuccessor(cmd.Context(), spec, func(note string) { cmd.PrintErrln("warning:", note) })
	}
	if mount.SameMount(dir, old.Mountpoint) { // dir may be a bind mount of a subdirectory
		spec.Mountpoint = old.Mountpoint
	}
	if err := os.Setenv(mount.HostEnv, old.Host); err != nil {
		return err
	}
	if err := os.Setenv(mount.VolumeEnv, cmp.Or(old.Volume, os.Getenv(mount.VolumeEnv))); err != nil {
		return err
	}
	from, err := mount.RequestTakeover(dir)
	if err != nil {
		return err
	}
	return mountHere(cmd.Context(), c, spec, from)
}

// startMount mounts, or continues the mount of another process if from is not nil.
func startMount(ctx context.Context, env *connect.Env, spec mount.Spec, from *guard.Inheritance) (*mount.Mounted, error) {
	if from == nil {
		return mount.Serve(ctx, env, spec)
	}
	restarted := !from.Running()
	m, err := mount.Continue(ctx, env, spec, from)
	if restarted && ctx.Err() != nil {
		from.Dismiss() // SIGTERM ends the mount and is no crash
	}
	return m, err
}

package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

func (n *node) NodePublishVolume(ctx context.Context, req *spec.NodePublishVolumeRequest) (*spec.NodePublishVolumeResponse, error) {
	want, err := parseCapability(req.VolumeCapability)
	if err = cmp.Or(checkPath("target path", req.TargetPath), err); err != nil {
		return nil, err
	}
	target := filepath.Clean(req.TargetPath)
	return &spec.NodePublishVolumeResponse{}, n.change(ctx, req.VolumeId, func(r *record) error {
		if r.Staging != filepath.Clean(req.StagingTargetPath) {
			return status.Errorf(codes.FailedPrecondition, "volume %s is not staged at %q", r.id, req.StagingTargetPath)
		}
		flags := bindFlags(want.options)
		if req.Readonly {
			flags |= unix.MS_RDONLY
		}
		if err := checkPublishable(r, target, flags, want.onePod); err != nil {
			return err
		}
		// Kubelet stages only for the first pod, and the mount may have died since.
		if err := n.ensureMounted(ctx, r, want, req.PublishContext); err != nil {
			return err
		}
		if err := n.checkShared(r, target, flags, want); err != nil {
			return err
		}
		// A restarted kubelet publishes again for running pods, which may have changed the mode.
		if _, again := r.Targets[target]; !again && want.group >= 0 && flags&unix.MS_RDONLY == 0 {
			if err := n.applyGroup(ctx, r, want.group, req.PublishContext); err != nil {
				return fmt.Errorf("apply fsGroup %d to volume %s: %w", want.group, r.id, err)
			}
		}
		r.Targets[target], r.OnePod = flags, want.onePod
		if err := r.save(); err != nil {
			return err
		}
		return n.bind(r.Staging, target, flags)
	})
}

func checkPublishable(r *record, target string, flags uintptr, onePod bool) error {
	table, err := readMounts()
	if err != nil {
		return err
	}
	if other := r.otherTarget(table, target); (onePod || r.OnePod) && other != "" {
		return status.Errorf(codes.FailedPrecondition, "volume %s is ReadWriteOncePod and in use at %s", r.id, other)
	}
	switch earlier, ours := r.Targets[target]; {
	case table.at(target) == nil:
	case !ours:
		return errOccupied(target)
	case earlier != flags && earlier != flags|bindFlags(r.Options): // version 0.5.0 added those of the first pod
		return status.Errorf(codes.AlreadyExists, "volume %s is already published at %s with other options", r.id, target)
	}
	return nil
}

// checkShared notices what a pod cannot get, because all pods of a node share one mount process.
func (n *node) checkShared(r *record, target string, flags uintptr, want capability) error {
	if _, again := r.Targets[target]; again {
		return nil
	}
	if slices.Contains(r.Options, "ro") && flags&unix.MS_RDONLY == 0 {
		return status.Errorf(codes.FailedPrecondition,
			"version 0.5.0 has mounted volume %s read-only on this node: stop its other pods here once", r.id)
	}
	if !slices.Equal(processOptions(r.Options), processOptions(want.options)) {
		n.log.Warn().Str("volume", r.id).Strs("options", r.Options).Msg("a pod asks for other mount options, and gets those of the first")
	}
	return nil
}

// processOptions leaves out those that each bind mount has for itself.
func processOptions(options []string) []string {
	return slices.DeleteFunc(slices.Clone(options), func(o string) bool { return bindFlags([]string{o})|bindFlags([]string{"no" + o}) != 0 })
}

// bindFlags returns the flags that each bind mount has for itself. Access time flags are inherited.
func bindFlags(options []string) (flags uintptr) {
	set := map[string]uintptr{
		"ro": unix.MS_RDONLY, "nosuid": unix.MS_NOSUID, "nodev": unix.MS_NODEV,
		"noexec": unix.MS_NOEXEC, "nosymfollow": unix.MS_NOSYMFOLLOW,
	}
	for _, o := range options {
		flags = flags&^set["no"+o] | set[o]
	}
	return flags
}

// bind makes target a bind mount of the mount that is at staging.
func (n *node) bind(staging, target string, flags uintptr) error {
	table, err := readMounts()
	if err != nil {
		return err
	}
	source, bound := table.at(staging), table.at(target)
	if source == nil { // or the pod would write to the node's disk
		return fmt.Errorf("the mount at %s is gone, or does not propagate to the driver", staging)
	}
	if bound == nil || device(bound) != device(source) {
		if err := unmount(target); err != nil {
			return err
		}
		if err := os.MkdirAll(target, 0o750); err != nil {
			return err
		}
		if err := n.host.Mount(staging, target, unix.MS_BIND); err != nil {
			return err
		}
	}
	if slices.Contains(source.MountOptions, "ro") { // with the option inotify, its superblock is writable
		flags |= unix.MS_RDONLY
	}
	return n.host.Mount("", target, unix.MS_BIND|unix.MS_REMOUNT|flags)
}

func (n *node) NodeUnpublishVolume(ctx context.Context, req *spec.NodeUnpublishVolumeRequest) (*spec.NodeUnpublishVolumeResponse, error) {
	if err := checkPath("target path", req.TargetPath); err != nil {
		return nil, err
	}
	target := filepath.Clean(req.TargetPath)
	return &spec.NodeUnpublishVolumeResponse{}, ignoreNotFound(n.change(ctx, req.VolumeId, func(r *record) error {
		_, recorded := r.Targets[target]
		if !recorded {
			if orphan, err := n.records.orphaned(target); !orphan {
				return err
			}
		}
		if err := unmount(target); err != nil {
			return err
		}
		if err := os.Remove(target); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if !recorded {
			return nil
		}
		delete(r.Targets, target)
		return r.save()
	}))
}

package csi

import (
	"crypto/sha256"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/capstan-fs/capstan/fuse"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/app/volume"
)

const defaultSize = 1 << 30

func invalid(format string, args ...any) error {
	return status.Errorf(codes.InvalidArgument, format, args...)
}

func required(what, value string) error {
	if value == "" {
		return invalid("the %s is missing", what)
	}
	return nil
}

func checkPath(what, path string) error {
	if path != "" && !filepath.IsAbs(path) {
		return invalid("the %s %q is not absolute", what, path)
	}
	return required(what, path)
}

// checkID admits only volume names, each of which is one harmless path component.
func checkID(id string) error {
	if err := volume.CheckName(id); err != nil && id != "" {
		return status.Errorf(codes.NotFound, "no such volume: %v", err)
	}
	return required("volume id", id)
}

// volumeID maps a requested name, which may be any text, to a volume's name.
func volumeID(name string) string {
	if volume.CheckName(name) == nil {
		return name
	}
	return fmt.Sprintf("csi-%x", sha256.Sum256([]byte(name)))
}

// chooseSize picks a size within r.
func chooseSize(r *spec.CapacityRange) (uint64, error) {
	least, most := r.GetRequiredBytes(), r.GetLimitBytes()
	switch {
	case least < 0 || most < 0:
		return 0, invalid("a volume's size cannot be negative")
	case most > 0 && least > most:
		return 0, status.Errorf(codes.OutOfRange, "the requested %d bytes exceed the limit of %d", least, most)
	case least > 0:
		return uint64(least), nil
	case most > 0:
		return uint64(min(most, defaultSize)), nil
	}
	return defaultSize, nil
}

func fits(size uint64, r *spec.CapacityRange) bool {
	return size >= uint64(r.GetRequiredBytes()) && (r.GetLimitBytes() == 0 || size <= uint64(r.GetLimitBytes()))
}

// sharing is what an access mode allows.
type sharing struct {
	readOnly, oneNode, onePod bool
}

var accessModes = map[spec.VolumeCapability_AccessMode_Mode]sharing{
	spec.VolumeCapability_AccessMode_MULTI_NODE_MULTI_WRITER:   {},
	spec.VolumeCapability_AccessMode_MULTI_NODE_READER_ONLY:    {readOnly: true},
	spec.VolumeCapability_AccessMode_SINGLE_NODE_WRITER:        {oneNode: true},
	spec.VolumeCapability_AccessMode_SINGLE_NODE_MULTI_WRITER:  {oneNode: true},
	spec.VolumeCapability_AccessMode_SINGLE_NODE_READER_ONLY:   {oneNode: true, readOnly: true},
	spec.VolumeCapability_AccessMode_SINGLE_NODE_SINGLE_WRITER: {oneNode: true, onePod: true},
}

// capability is a checked VolumeCapability.
type capability struct {
	sharing
	options []string // of `capstan mount`
	group   int      // the pod's fsGroup, or -1
}

func parseCapability(vc *spec.VolumeCapability) (capability, error) {
	mode, m := vc.GetAccessMode().GetMode(), vc.GetMount()
	shared, known := accessModes[mode]
	c := capability{sharing: shared, group: -1}
	switch {
	case vc.GetBlock() != nil:
		return c, invalid("Capstan has no block volumes: use volumeMode Filesystem")
	case m == nil:
		return c, invalid("the volume capability or its access type is missing")
	case !known:
		return c, invalid("access mode %v is not supported", mode)
	case !slices.Contains([]string{"", "capstan", fsType}, m.FsType):
		return c, invalid("a Capstan volume cannot have fsType %q: leave it empty", m.FsType)
	}
	if m.VolumeMountGroup != "" {
		gid, err := strconv.ParseUint(m.VolumeMountGroup, 10, 31)
		if err != nil {
			return c, invalid("fsGroup %q is not a numeric group id", m.VolumeMountGroup)
		}
		c.group = int(gid)
	}
	o, err := mount.ParseOptions("allow_other,nosuid,nodev,"+strings.Join(m.MountFlags, ","), false)
	if err != nil {
		return c, invalid("mountOptions: %v", err)
	}
	o.Restart = false // always on
	if o != (mount.Options{Kernel: o.Kernel}) {
		return c, invalid("mountOptions: conf, log, subdir, remount, bg, mount_timeout, overmount, cache_dir and cache_size are reserved for the driver")
	}
	if c.options = fuse.SplitOptions(o.Kernel); c.readOnly || slices.Contains(c.options, "ro") {
		c.options = append(c.options, "ro")
	}
	return c, nil
}

var errNoCapabilities = invalid("the volume capabilities are missing")

func checkCapabilities(all []*spec.VolumeCapability) error {
	for _, vc := range all {
		if _, err := parseCapability(vc); err != nil {
			return err
		}
	}
	return nil
}

// onlyRead reports whether all of some checked capabilities are read-only.
func onlyRead(all []*spec.VolumeCapability) bool {
	return !slices.ContainsFunc(all, func(vc *spec.VolumeCapability) bool { return !accessModes[vc.GetAccessMode().GetMode()].readOnly })
}

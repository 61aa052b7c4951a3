package csi

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/rs/zerolog"
	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/host"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
)

// node mounts each volume once, at its staging path, and binds that into pods.
type node struct {
	spec.UnimplementedNodeServer
	id      string
	log     zerolog.Logger
	host    *host.Host
	records records
	locks   volumeLocks
	probes  singleflight.Group

	monitorsFile string

	cache       mount.Cache
	cacheSecret string // from which each volume's is derived; empty: its key serves

	// Keys come through seal, or else from the controller in this process.
	seal       *sealer
	controller *controller
}

func newNode(o Options, c *controller, seal *sealer) (*node, error) {
	if err := attach.CheckNodeID(o.NodeID); err != nil {
		return nil, fmt.Errorf("--node-id: %w", err)
	}
	dir, err := fullpath.Of(o.StateDir)
	if err != nil {
		return nil, err
	}
	h, err := host.New(filepath.Join(dir, "bin"), o.HostMounts)
	if err != nil {
		return nil, err
	}
	return &node{
		id: o.NodeID, log: o.Log, host: h, records: records(filepath.Join(dir, "volumes")),
		seal: seal, controller: c, cache: o.Cache, cacheSecret: o.SealSecret, monitorsFile: o.MonitorsFile,
	}, nil
}

// announce registers the node even if nobody calls NodeGetInfo.
func (n *node) announce(ctx context.Context) {
	for err := n.register(ctx); err != nil && sleep(ctx, time.Second); err = n.register(ctx) {
		n.log.Warn().Err(err).Msg("the node is not registered yet")
	}
}

func (n *node) register(ctx context.Context) error {
	if n.seal != nil {
		return nil
	}
	return n.controller.registry.Register(ctx, n.id)
}

func (n *node) NodeGetInfo(ctx context.Context, _ *spec.NodeGetInfoRequest) (*spec.NodeGetInfoResponse, error) {
	return &spec.NodeGetInfoResponse{NodeId: n.id}, n.register(ctx)
}

func (n *node) NodeGetCapabilities(context.Context, *spec.NodeGetCapabilitiesRequest) (*spec.NodeGetCapabilitiesResponse, error) {
	reply := &spec.NodeGetCapabilitiesResponse{}
	for _, rpc := range []spec.NodeServiceCapability_RPC_Type{
		spec.NodeServiceCapability_RPC_STAGE_UNSTAGE_VOLUME,
		spec.NodeServiceCapability_RPC_SINGLE_NODE_MULTI_WRITER,
		spec.NodeServiceCapability_RPC_VOLUME_MOUNT_GROUP,
		spec.NodeServiceCapability_RPC_GET_VOLUME_STATS,
		spec.NodeServiceCapability_RPC_GET_VOLUME_HEALTH,
		volumeConditionCapability,
	} {
		reply.Capabilities = append(reply.Capabilities, &spec.NodeServiceCapability{
			Type: &spec.NodeServiceCapability_Rpc{Rpc: &spec.NodeServiceCapability_RPC{Type: rpc}},
		})
	}
	return reply, nil
}

// change runs f on a volume's record, which is blank if the volume is not staged.
func (n *node) change(ctx context.Context, id string, f func(*record) error) error {
	if err := checkID(id); err != nil {
		return err
	}
	unlock, err := n.locks.lock(ctx, id)
	if err != nil {
		return err
	}
	defer unlock()
	r, err := n.records.load(id)
	if err != nil {
		return err
	}
	if err := r.awaitCommand(ctx); err != nil {
		return err
	}
	return f(r)
}

func (n *node) NodeStageVolume(ctx context.Context, req *spec.NodeStageVolumeRequest) (*spec.NodeStageVolumeResponse, error) {
	want, err := parseCapability(req.VolumeCapability)
	if err = cmp.Or(checkPath("staging path", req.StagingTargetPath), err); err != nil {
		return nil, err
	}
	path := filepath.Clean(req.StagingTargetPath)
	return &spec.NodeStageVolumeResponse{}, n.change(ctx, req.VolumeId, func(r *record) error {
		// A later pod may need to write, so only the bind mounts are read-only.
		writable := func(options []string) []string {
			return slices.DeleteFunc(slices.Clone(options), func(o string) bool { return o == "ro" })
		}
		if r.Staging != path || !slices.Equal(writable(r.Options), writable(want.options)) {
			if err := checkStageable(r, path); err != nil {
				return err
			}
			r.Staging, r.Options = path, writable(want.options)
		}
		return n.ensureMounted(ctx, r, want, req.PublishContext)
	})
}

func checkStageable(r *record, path string) error {
	table, err := readMounts()
	switch {
	case err != nil:
		return err
	case table.at(r.Staging) != nil:
		return status.Errorf(codes.AlreadyExists, "volume %s is already staged at %s with options %v", r.id, r.Staging, r.Options)
	case table.at(path) != nil:
		return errOccupied(path)
	}
	return nil
}

func errOccupied(path string) error {
	return status.Errorf(codes.AlreadyExists, "another volume is mounted at %s", path)
}

func (n *node) NodeUnstageVolume(ctx context.Context, req *spec.NodeUnstageVolumeRequest) (*spec.NodeUnstageVolumeResponse, error) {
	if err := checkPath("staging path", req.StagingTargetPath); err != nil {
		return nil, err
	}
	return &spec.NodeUnstageVolumeResponse{}, ignoreNotFound(n.change(ctx, req.VolumeId, func(r *record) error {
		if path := filepath.Clean(req.StagingTargetPath); r.Staging != path {
			if orphan, err := n.records.orphaned(path); !orphan || r.Staging != "" {
				return err
			}
			r.Staging = path
		}
		table, err := readMounts()
		if err != nil {
			return err
		}
		if target := r.otherTarget(table, ""); target != "" {
			return status.Errorf(codes.FailedPrecondition, "volume %s is still published at %s", r.id, target)
		}
		if m := table.at(r.Staging); m != nil {
			if err := n.stopMount(ctx, r, m); err != nil {
				return err
			}
		}
		return r.remove()
	}))
}

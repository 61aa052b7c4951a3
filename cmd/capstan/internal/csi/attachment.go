package csi

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
)

// ControllerPublishVolume records that a node uses a volume, and gives it a key.
func (c *controller) ControllerPublishVolume(ctx context.Context, req *spec.ControllerPublishVolumeRequest) (*spec.ControllerPublishVolumeResponse, error) {
	id, node := req.VolumeId, req.NodeId
	want, err := parseCapability(req.VolumeCapability)
	if err = cmp.Or(required("node id", node), err, attach.CheckNodeID(node)); err != nil {
		return nil, err
	}
	unlock, err := c.locks.lock(ctx, id)
	if err != nil {
		return nil, err
	}
	defer unlock()
	if err := checkID(id); err != nil {
		return nil, err
	}
	v, err := c.volumes.Usable(ctx, id)
	if err != nil {
		return nil, err
	}
	if c.seal == nil && node != c.ownNode { // a node that depends on sealed keys cannot register
		if err := c.registry.CheckRegistered(ctx, node); err != nil {
			return nil, err
		}
	}
	if err := c.registry.Attach(ctx, id, node, want.oneNode); err != nil {
		return nil, err
	}
	if want.oneNode { // a node with an admin key may have staged it without an attachment
		if err := c.volumes.FenceOthers(ctx, id, node); err != nil {
			return nil, err
		}
	}
	if c.seal == nil {
		return &spec.ControllerPublishVolumeResponse{}, nil
	}
	config, err := c.volumes.Config(ctx, id, node)
	if err != nil {
		return nil, err
	}
	publishContext := c.seal.seal(config.Text(), id, node)
	placeOf(v).addTo(publishContext)
	return &spec.ControllerPublishVolumeResponse{PublishContext: publishContext}, nil
}

// ControllerUnpublishVolume fences a node. It cannot tell a node that has unmounted from one that
// is lost, and need not.
func (c *controller) ControllerUnpublishVolume(ctx context.Context, req *spec.ControllerUnpublishVolumeRequest) (*spec.ControllerUnpublishVolumeResponse, error) {
	reply := &spec.ControllerUnpublishVolumeResponse{}
	if err := checkID(req.VolumeId); err != nil {
		return reply, ignoreNotFound(err)
	}
	unlock, err := c.locks.lock(ctx, req.VolumeId)
	if err != nil {
		return nil, err
	}
	defer unlock()
	nodes := []string{req.NodeId}
	if req.NodeId == "" {
		if nodes, err = c.registry.Nodes(ctx, req.VolumeId); err != nil {
			return nil, err
		}
	} else if attach.CheckNodeID(req.NodeId) != nil {
		return reply, nil // it cannot have been attached
	}
	for _, node := range nodes {
		if err := c.detach(ctx, req.VolumeId, node); err != nil {
			return nil, fmt.Errorf("fence node %s from volume %s: %w", node, req.VolumeId, err)
		}
	}
	return reply, nil
}

// detach revokes the key first, so that the evicted mount cannot open a new session. The record
// goes last: until then it keeps a single-node volume from moving.
func (c *controller) detach(ctx context.Context, id, node string) error {
	if err := ignoreNotFound(c.volumes.Fence(ctx, id, node)); err != nil {
		return err
	}
	prefix := sessionHost(id, node) + ":"
	if err := c.volumes.Evict(ctx, func(s string) bool { return strings.HasPrefix(s, prefix) }); err != nil {
		return err
	}
	return c.registry.Detach(ctx, id, node)
}

// sessionHost stands for the host in the name of a mount's session.
func sessionHost(id, node string) string { return node + "/" + id }

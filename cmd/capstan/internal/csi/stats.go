package csi

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	mountutils "k8s.io/mount-utils"
)

const probeTimeout = 15 * time.Second

var (
	errNotMounted   = errors.New("the volume is not mounted")
	errUnresponsive = errors.New("the mount does not answer: check `capstan health`")
)

// probe calls statfs, which goes all the way to the MDS. A hung mount ties up only one thread.
func (n *node) probe(ctx context.Context, path string) (*unix.Statfs_t, error) {
	table, err := readMounts()
	if err != nil {
		return nil, err
	}
	m := table.at(path)
	if m == nil {
		return nil, errNotMounted
	}
	answer := n.probes.DoChan(device(m)+path, func() (any, error) {
		st := &unix.Statfs_t{}
		return st, unix.Statfs(path, st)
	})
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	select {
	case a := <-answer:
		return a.Val.(*unix.Statfs_t), a.Err
	case <-ctx.Done():
		return nil, errUnresponsive
	}
}

// diagnose explains a failed probe.
func diagnose(err error) (reason, message string) {
	switch {
	case errors.Is(err, errNotMounted):
		return "NotMounted", err.Error()
	case errors.Is(err, unix.EACCES):
		return "Fenced", "this node's key for the volume was revoked"
	case mountutils.IsCorruptedMnt(err):
		return "MountFailed", fmt.Sprintf("the mount has failed (%v): recreate the pod", err)
	}
	return "Unresponsive", err.Error()
}

// locate checks that a volume belongs at path. An empty path stands for the staging path.
func (n *node) locate(id, path string) (string, error) {
	if err := checkID(id); err != nil {
		return "", err
	}
	r, err := n.records.load(id)
	if err != nil {
		return "", err
	}
	clean := filepath.Clean(cmp.Or(path, r.Staging))
	if _, published := r.Targets[clean]; !published && clean != r.Staging {
		return "", status.Errorf(codes.NotFound, "volume %s is not mounted on %s", id, cmp.Or(path, "this node"))
	}
	return clean, nil
}

func (n *node) NodeGetVolumeStats(ctx context.Context, req *spec.NodeGetVolumeStatsRequest) (*spec.NodeGetVolumeStatsResponse, error) {
	if err := required("volume path", req.VolumePath); err != nil {
		return nil, err
	}
	path, err := n.locate(req.VolumeId, req.VolumePath)
	if err != nil {
		return nil, err
	}
	st, err := n.probe(ctx, path)
	reply, message := &spec.NodeGetVolumeStatsResponse{}, "the volume is healthy"
	if err != nil {
		_, message = diagnose(err)
		st = &unix.Statfs_t{} // kubelet discards a reply without usage
	}
	bytes := func(blocks uint64) int64 { return int64(blocks) * int64(st.Frsize) }
	reply.Usage = []*spec.VolumeUsage{
		{Unit: spec.VolumeUsage_BYTES, Total: bytes(st.Blocks), Available: bytes(st.Bavail), Used: bytes(st.Blocks - st.Bfree)},
		{Unit: spec.VolumeUsage_INODES, Total: int64(st.Files), Available: int64(st.Ffree), Used: int64(st.Files - st.Ffree)},
	}
	setVolumeCondition(reply, err != nil, message)
	return reply, nil
}

func (n *node) NodeGetVolumeHealth(ctx context.Context, req *spec.NodeGetVolumeHealthRequest) (*spec.NodeGetVolumeHealthResponse, error) {
	path, err := n.locate(req.VolumeId, cmp.Or(req.VolumePublishPath, req.StagingTargetPath))
	if err != nil {
		return nil, err
	}
	health := &spec.VolumeHealth{VolumeId: req.VolumeId}
	if _, err := n.probe(ctx, path); err != nil {
		reason, message := diagnose(err)
		health.HealthStatuses = []*spec.VolumeHealth_VolumeHealthEntry{
			{Status: spec.VolumeHealthErrorType_INACCESSIBLE, Reason: reason, Message: message},
		}
	}
	return &spec.NodeGetVolumeHealthResponse{VolumeHealth: health}, nil
}

// CSI 1.13 replaces VolumeCondition with NodeGetVolumeHealth and reserves its numbers. Kubelets
// that were built with an earlier version know only the condition.
const volumeConditionCapability = 4

func setVolumeCondition(reply *spec.NodeGetVolumeStatsResponse, abnormal bool, message string) {
	const conditionField, abnormalField, messageField = 2, 1, 2
	b := protowire.AppendTag(nil, abnormalField, protowire.VarintType)
	b = protowire.AppendVarint(b, protowire.EncodeBool(abnormal))
	b = protowire.AppendTag(b, messageField, protowire.BytesType)
	b = protowire.AppendString(b, message)
	tag := protowire.AppendTag(nil, conditionField, protowire.BytesType)
	reply.ProtoReflect().SetUnknown(protowire.AppendBytes(tag, b))
}

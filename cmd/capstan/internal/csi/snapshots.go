package csi

import (
	"cmp"
	"context"
	"strings"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/capstan-fs/capstan/internal/app/volume"
)

func parseSource(s *spec.VolumeContentSource) (volume.Source, error) {
	source := volume.Source{Snapshot: s.GetSnapshot().GetSnapshotId(), Volume: s.GetVolume().GetVolumeId()}
	if s == nil || source.Snapshot != "" {
		return source, nil
	}
	return source, cmp.Or(required("id of the claim's dataSource", source.Volume), checkID(source.Volume))
}

func describeSnapshot(s volume.Snapshot) *spec.Snapshot {
	return &spec.Snapshot{SnapshotId: s.ID, SourceVolumeId: s.Volume, SizeBytes: int64(s.Size),
		CreationTime: timestamppb.New(s.Created), ReadyToUse: true, GroupSnapshotId: s.Group}
}

func checkNoParameters(class string, params map[string]string) error {
	for key := range params {
		if !strings.HasPrefix(key, kubernetesPrefix) {
			return invalid("unknown %s parameter %q: Capstan has none", class, key)
		}
	}
	return nil
}

func (c *controller) CreateSnapshot(ctx context.Context, req *spec.CreateSnapshotRequest) (*spec.CreateSnapshotResponse, error) {
	if err := cmp.Or(required("snapshot name", req.Name), checkID(req.SourceVolumeId)); err != nil {
		return nil, err
	}
	if err := checkNoParameters("VolumeSnapshotClass", req.Parameters); err != nil {
		return nil, err
	}
	unlock, err := c.locks.lock(ctx, req.SourceVolumeId)
	if err != nil {
		return nil, err
	}
	defer unlock()
	s, err := c.volumes.TakeSnapshot(ctx, req.SourceVolumeId, volumeID(req.Name))
	return &spec.CreateSnapshotResponse{Snapshot: describeSnapshot(s)}, err
}

func (c *controller) DeleteSnapshot(ctx context.Context, req *spec.DeleteSnapshotRequest) (*spec.DeleteSnapshotResponse, error) {
	if err := required("snapshot id", req.SnapshotId); err != nil {
		return nil, err
	}
	return &spec.DeleteSnapshotResponse{}, c.volumes.RemoveSnapshot(ctx, req.SnapshotId)
}

func (c *controller) ListSnapshots(ctx context.Context, req *spec.ListSnapshotsRequest) (*spec.ListSnapshotsResponse, error) {
	filter := volume.SnapshotFilter{ID: req.SnapshotId, Volume: req.SourceVolumeId, Enough: pageSize(req.MaxEntries) + 1}
	if from, valid := strings.CutPrefix(req.StartingToken, tokenPrefix); valid {
		filter.From = from
	}
	all, err := c.volumes.Snapshots(ctx, filter)
	if err != nil {
		return nil, err
	}
	reply := &spec.ListSnapshotsResponse{}
	all, reply.NextToken, err = page(all, func(s volume.Snapshot) string { return s.ID }, req.StartingToken, req.MaxEntries)
	for _, s := range all {
		reply.Entries = append(reply.Entries, &spec.ListSnapshotsResponse_Entry{Snapshot: describeSnapshot(s)})
	}
	return reply, err
}

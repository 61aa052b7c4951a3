package csi

import (
	"context"
	"errors"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"
)

type identity struct {
	spec.UnimplementedIdentityServer
	options Options
}

func (i *identity) GetPluginInfo(context.Context, *spec.GetPluginInfoRequest) (*spec.GetPluginInfoResponse, error) {
	return &spec.GetPluginInfoResponse{Name: i.options.Name, VendorVersion: i.options.Version}, nil
}

// GetPluginCapabilities describes the driver as a whole, whichever services this process runs.
func (i *identity) GetPluginCapabilities(context.Context, *spec.GetPluginCapabilitiesRequest) (*spec.GetPluginCapabilitiesResponse, error) {
	service := &spec.PluginCapability_Service{Type: spec.PluginCapability_Service_CONTROLLER_SERVICE}
	groups := &spec.PluginCapability_Service{Type: spec.PluginCapability_Service_GROUP_CONTROLLER_SERVICE}
	online := &spec.PluginCapability_VolumeExpansion{Type: spec.PluginCapability_VolumeExpansion_ONLINE}
	return &spec.GetPluginCapabilitiesResponse{Capabilities: []*spec.PluginCapability{
		{Type: &spec.PluginCapability_Service_{Service: service}},
		{Type: &spec.PluginCapability_Service_{Service: groups}},
		{Type: &spec.PluginCapability_VolumeExpansion_{VolumeExpansion: online}},
	}}, nil
}

// Probe does not ask the cluster: restarting the driver would not end an outage.
func (i *identity) Probe(context.Context, *spec.ProbeRequest) (*spec.ProbeResponse, error) {
	return &spec.ProbeResponse{Ready: wrapperspb.Bool(true)}, nil
}

// Probe fails unless a driver answers at endpoint.
func Probe(ctx context.Context, endpoint string) error {
	socket, err := socketPath(endpoint)
	if err != nil {
		return err
	}
	conn, err := grpc.NewClient("unix://"+socket, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	_, err = spec.NewIdentityClient(conn).Probe(ctx, &spec.ProbeRequest{})
	return errors.Join(err, conn.Close())
}

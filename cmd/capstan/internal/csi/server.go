package csi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"
	"time"

	spec "github.com/container-storage-interface/spec/lib/go/csi"
	"github.com/rs/zerolog"
	"google.golang.org/grpc"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/csi/attach"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/base/fullpath"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/wire"
)

// DefaultName is the name by which StorageClasses and PersistentVolumes refer to the driver.
const DefaultName = "csi.capstan-fs.github.io"

const (
	maxCalls    = 256 // at once on one connection
	stopTimeout = 5 * time.Second
)

// Options configure a driver.
type Options struct {
	Cache mount.Cache // shared by the volumes of a node

	Name     string
	Version  string
	Endpoint string // unix://PATH
	Log      zerolog.Logger

	Cluster    *connect.Env // with an admin key; nil: no controller service
	SealSecret string       // shared by the controller and the nodes that have no Cluster
	NodeSecret string       // in which the controller gives those nodes the seal and the monitors; may be empty

	NodeID       string // empty: no node service
	StateDir     string // empty: beside the socket
	HostMounts   bool   // run mounts outside this container
	MonitorsFile string // has the monitors' present addresses; may be empty
}

// Serve runs the driver until ctx ends. Its mounts keep running.
func Serve(ctx context.Context, o Options) (err error) {
	socket, err := socketPath(o.Endpoint)
	if err != nil {
		return err
	}
	ctx, restart := context.WithCancelCause(ctx)
	defer restart(nil)
	if o.NodeSecret != "" && o.Cluster != nil {
		secret, err := openNodeSecret(ctx, o)
		if err != nil {
			return err
		}
		o.SealSecret = secret.seal
		go func() { restart(secret.keep(ctx)) }()
	}
	seal, err := newSealer(o.SealSecret)
	if err != nil {
		return err
	}
	if o.Cluster != nil {
		if id := auth.IdentityOf(o.Cluster.Net); id != nil && id.Role == wire.RoleClient {
			return fmt.Errorf("client key %q cannot manage volumes: the driver takes a key with the role admin", id.Name)
		}
	}
	listener, err := listen(socket)
	if err != nil {
		return err
	}
	server := grpc.NewServer(grpc.UnaryInterceptor(intercept(o.Log)), grpc.MaxConcurrentStreams(maxCalls))
	spec.RegisterIdentityServer(server, &identity{options: o})

	var ctl *controller
	if o.Cluster != nil {
		ctl = &controller{
			volumes: volume.NewManager(o.Cluster), registry: attach.New(o.Cluster),
			seal: seal, ownNode: o.NodeID,
		}
		defer func() { err = errors.Join(err, ctl.volumes.Close()) }()
		spec.RegisterControllerServer(server, ctl)
		spec.RegisterGroupControllerServer(server, &groupController{volumes: ctl.volumes})
		defer startTidying(ctx, ctl.volumes, o.Log)()
	}
	if o.NodeID != "" {
		if o.StateDir == "" {
			o.StateDir = socket + ".state"
		}
		n, err := newNode(o, ctl, seal)
		if err != nil {
			return errors.Join(err, listener.Close())
		}
		spec.RegisterNodeServer(server, n)
		go n.announce(ctx)
		go n.upgradeMounts(ctx)
	}

	revoked := context.Background()
	if o.Cluster != nil { // its next start reads the key that has replaced a revoked one
		revoked = auth.Revocation(o.Cluster.Net)
	}
	defer context.AfterFunc(revoked, server.Stop)()
	defer context.AfterFunc(ctx, func() {
		defer time.AfterFunc(stopTimeout, server.Stop).Stop()
		server.GracefulStop()
	})()
	o.Log.Info().Str("endpoint", o.Endpoint).Str("driver", o.Name).Str("node", o.NodeID).Msg("serving")
	err = errors.Join(server.Serve(listener), context.Cause(revoked))
	if errors.Is(context.Cause(ctx), errNewMonitors) {
		return errors.Join(err, errNewMonitors)
	}
	return err
}

func socketPath(endpoint string) (string, error) {
	path, ok := strings.CutPrefix(endpoint, "unix://")
	if !ok || path == "" {
		return "", fmt.Errorf("--endpoint %q: want unix://PATH", endpoint)
	}
	return fullpath.Of(path)
}

// listen replaces the socket of a driver that has died, but not that of a running one.
func listen(socket string) (net.Listener, error) {
	if info, err := os.Lstat(socket); err == nil {
		if info.Mode().Type() != fs.ModeSocket {
			return nil, fmt.Errorf("--endpoint: %s exists and is not a socket", socket)
		}
		if c, err := net.Dial("unix", socket); err == nil {
			return nil, errors.Join(fmt.Errorf("--endpoint: another process serves %s", socket), c.Close())
		}
		if err := os.Remove(socket); err != nil {
			return nil, err
		}
	}
	if err := os.MkdirAll(filepath.Dir(socket), 0o700); err != nil {
		return nil, err
	}
	l, err := net.Listen("unix", socket)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(socket, 0o600); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return l, nil
}

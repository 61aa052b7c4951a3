package mount

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/base/metrics"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/wire"
)

func (m *Mounted) serveControl() (*admin.Server, error) {
	if m.dev == "" {
		return nil, fmt.Errorf("%s is not mounted any more", m.Point)
	}
	if err := localmount.MakePrivateDir(localmount.ControlDir()); err != nil {
		return nil, err
	}
	if err := localmount.WriteLabel(m.dev, m.mons.OSDMap().Cluster.String(), m.env.Conf.Path); err != nil {
		return nil, err
	}
	// A predecessor, or the process of an earlier mount with this number, may not have ended yet.
	if err := removeSocket(localmount.ControlSocket(m.dev)); err != nil {
		return nil, err
	}
	reg, started := admin.NewRegistry(), time.Now()
	reg.Register("sync", m.sync)
	reg.Register("accept", func(json.RawMessage) (any, error) { return m.client.AcceptLosses(), nil })
	reg.Register("status", func(json.RawMessage) (any, error) {
		om, fm := m.mons.OSDMap(), m.mons.FSMap()
		return statusReply{
			Mountpoint: m.Point, PID: os.Getpid(), Started: started, Cluster: om.Cluster.String(),
			OSDEpoch: om.Epoch, FSEpoch: fm.Epoch, KernelFeatures: strings.Fields(m.server.Negotiated()),
			Client: m.client.Instance().String(), Metrics: m.env.Metrics.Addr(),
			Data: m.client.Stats(), LocalLocks: m.LocalLocks(), Generation: m.generation, Spec: m.spec,
			SharedMappings: m.client.SharedMappings(),
		}, nil
	})
	reg.Register("metrics", func(json.RawMessage) (any, error) {
		return metrics.Text("mount:"+m.Point, mountMetrics(m.client, m.server))
	})
	reg.Register("before-unmount", func(json.RawMessage) (any, error) {
		m.server.BeforeUnmount()
		return struct{}{}, nil
	})
	reg.Register("watches", func(json.RawMessage) (any, error) {
		stats := m.server.InotifyStats()
		return localmount.Watches{Followed: stats.Followed, Suspended: stats.Suspended}, nil
	})
	reg.Register("waits", func(json.RawMessage) (any, error) { return m.client.Waits(), nil })
	reg.Register("lost", func(args json.RawMessage) (any, error) {
		request, err := syncRequestOf(args)
		return m.client.LossesFrom(request.From), err
	})
	reg.Register("slow", func(json.RawMessage) (any, error) { return m.client.Slow(), nil })
	return admin.Serve(localmount.ControlSocket(m.dev), reg)
}

func syncRequestOf(args json.RawMessage) (request localmount.SyncRequest, err error) {
	if bytes.HasPrefix(args, []byte("{")) { // `capstan daemon` sends a list of words
		err = json.Unmarshal(args, &request)
	}
	return request, err
}

// sync serves the control command of that name.
func (m *Mounted) sync(args json.RawMessage) (any, error) {
	request, err := syncRequestOf(args)
	if err != nil {
		return nil, err
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), localmount.SyncTimeout)
	defer cancel()
	sync := func(ctx context.Context) error { return m.client.SyncFrom(ctx, request.From) }
	if request.FlushOnly {
		sync = m.flush
	} else if request.Session != 0 {
		sync = func(ctx context.Context) error { return m.client.SyncSession(ctx, request.Session) }
	}
	switch err := sync(ctx); {
	case errors.Is(err, client.ErrUnaccepted):
		return nil, fmt.Errorf("%s: %w; %s", m.Point, err, localmount.LossAdvice)
	case err != nil:
		return nil, fmt.Errorf("%s: %w", m.Point, err)
	}
	return localmount.Synced{Mountpoint: m.Point, Millis: float64(time.Since(began).Microseconds()) / 1000}, nil
}

// flush fails for what it loses itself, but not for earlier losses.
func (m *Mounted) flush(ctx context.Context) error {
	before := m.client.Stats().Losses
	if err := m.client.Flush(ctx); err != nil || m.client.Stats().Losses == before {
		return err
	}
	return errors.New("some changes could not be written: see `capstan lost`")
}

// statusReply answers the control command "status".
type statusReply struct {
	Client         string       `json:"client"`
	Cluster        string       `json:"cluster"`
	Data           client.Stats `json:"data"`
	FSEpoch        wire.Epoch   `json:"fs_epoch"`
	Generation     uint32       `json:"generation"` // processes that served the mount before
	KernelFeatures []string     `json:"kernel_features"`
	LocalLocks     []LocalLock  `json:"local_locks"`
	Metrics        string       `json:"metrics"`
	Mountpoint     string       `json:"mountpoint"`
	OSDEpoch       wire.Epoch   `json:"osd_epoch"`
	PID            int          `json:"pid"`
	SharedMappings []string     `json:"shared_mappings"`
	Spec           *Spec        `json:"spec,omitempty"`
	Started        time.Time    `json:"started"`
}

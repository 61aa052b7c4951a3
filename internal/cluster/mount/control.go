package mount

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/internal/admin"
	"github.com/capstan-fs/capstan/internal/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/metrics"
)

func (m *Mounted) serveControl() (*admin.Server, error) {
	at, err := localmount.At(m.Point)
	if err != nil {
		return nil, err
	}
	if at == nil {
		return nil, fmt.Errorf("%s is not mounted any more", m.Point)
	}
	if err := localmount.MakePrivateDir(localmount.ControlDir()); err != nil {
		return nil, err
	}
	if err := localmount.WriteLabel(at.Dev, m.mons.OSDMap().Cluster.String()); err != nil {
		return nil, err
	}
	reg, started := admin.NewRegistry(), time.Now()
	reg.Register("sync", func(json.RawMessage) (any, error) {
		began := time.Now()
		ctx, cancel := context.WithTimeout(context.Background(), localmount.SyncTimeout)
		defer cancel()
		if err := m.client.Sync(ctx); err != nil {
			return nil, fmt.Errorf("%s: %w", m.Point, err)
		}
		return map[string]any{"mountpoint": m.Point, "ms": float64(time.Since(began).Microseconds()) / 1000}, nil
	})
	reg.Register("status", func(json.RawMessage) (any, error) {
		om, fm := m.mons.OSDMap(), m.mons.FSMap()
		return map[string]any{"mountpoint": m.Point, "pid": os.Getpid(), "started": started, "cluster": om.Cluster.String(), "osd_epoch": om.Epoch,
			"fs_epoch": fm.Epoch, "kernel_features": strings.Fields(m.server.Negotiated()),
			"client": m.client.Instance().String(), "metrics": m.env.Metrics.Addr(), "data": m.client.Stats(), "local_locks": m.LocalLocks()}, nil
	})
	reg.Register("metrics", func(json.RawMessage) (any, error) { return metrics.Text("mount:"+m.Point, mountMetrics(m.client)) })
	reg.Register("waits", func(json.RawMessage) (any, error) { return m.client.Waits(), nil })
	reg.Register("slow", func(json.RawMessage) (any, error) { return m.client.Slow(), nil })
	return admin.Serve(localmount.ControlSocket(at.Dev), reg)
}

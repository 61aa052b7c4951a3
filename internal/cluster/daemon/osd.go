package daemon

import (
	"context"
	"fmt"

	"github.com/capstan-fs/capstan/internal/cluster/connect"
	"github.com/capstan-fs/capstan/internal/mapfile"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// StartOSD starts OSD `id` on its directory.
func StartOSD(ctx context.Context, e *connect.Env, id int, dir, listen string) (*Daemon, error) {
	name := fmt.Sprintf("osd.%d", id)
	return start(ctx, e, dir, "osd", name, func(d *Daemon) error {
		run, err := osdserver.Start(ctx, osdserver.Config{
			Net: e.Net, Dir: d.dir.File("store"), ID: wire.OSDID(id), Listen: listen, MonAddrs: e.Monitors().Addrs(), OnMonMap: e.Monitors().Remember, Admin: d.admin,
			Cluster: e.Conf.Cluster, Log: e.Log.With().Str("daemon", name).Logger(),
			Host: e.Conf.OSDHost, Rack: e.Conf.OSDRack, Class: osdClass(e, dir),
			Store: store.Options{Bytes: int64(e.Conf.OSDSize), Device: e.Conf.OSDDevice},
			Slow:  e.Conf.SlowOp, MapsFile: d.dir.File(mapfile.Name),
			Core: osd.Config{LeaseNs: int64(e.Conf.OSDLease), GraceNs: int64(e.Conf.ReplGrace), HeartbeatNs: int64(e.Conf.OSDHeartbeat), ScrubNs: int64(e.Conf.ScrubEvery),
				RecoveryBytes: int64(e.Conf.RecoveryRate)},
		})
		if err != nil {
			return explainStartError(name, listen, "osd_listen", err)
		}
		d.Addr, d.close, d.Failed, d.instance = run.Addr(), run.Close, run.Failed(), run.Instance()
		d.source = osdMetrics(run)
		run.Register(d.admin)
		return nil
	})
}

package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/datadir"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/app/cluster/exits"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/internal/shell/mapfile"
	"github.com/capstan-fs/capstan/osd"
	osdserver "github.com/capstan-fs/capstan/osd/server"
	"github.com/capstan-fs/capstan/osd/server/store"
	"github.com/capstan-fs/capstan/wire"
)

// StartOSD starts OSD `id` on its directory.
func StartOSD(ctx context.Context, e *connect.Env, id int, dir, listen string) (*Daemon, error) {
	name := fmt.Sprintf("osd.%d", id)
	d, err := start(ctx, e, dir, "osd", name, func(d *Daemon) error {
		device, err := d.openOSDStore(ctx)
		if err == nil {
			err = datadir.CheckNotForked(dir)
		}
		if err != nil {
			return errors.Join(err, encryption.CloseDevice(dir))
		}
		run, err := osdserver.Start(ctx, osdserver.Config{
			Net: e.Net, Dir: d.dir.File("store"), ID: wire.OSDID(id), Listen: listen, MonAddrs: e.Monitors().Addrs(), OnMonMap: e.Monitors().Remember, Growth: e.Monitors(), Admin: d.admin,
			Cluster: e.Conf.Cluster, Log: e.Log.With().Str("daemon", name).Logger(),
			Host: e.Conf.OSDHost, Rack: e.Conf.OSDRack, Class: osdClass(e, dir),
			Store: store.Options{Bytes: int64(e.Conf.OSDSize), Device: device},
			Slow:  e.Conf.SlowOp, MapsFile: d.dir.File(mapfile.Name),
			Core: osdCore(e.Conf),
		})
		if err != nil {
			return errors.Join(explainStartError(name, listen, "osd_listen", err), encryption.CloseDevice(dir))
		}
		d.Addr, d.close, d.Failed, d.instance = run.Addr(), watchOSD(d, run), run.Failed(), run.Instance()
		d.source = osdMetrics(run)
		d.encryptOSD(ctx, run)
		run.Register(d.admin)
		d.followSettings(run.ClusterSettings, func(c *conf.Config) {
			run.Tune(osdCore(c), c.SlowOp)
			run.SetReplicationNetwork(c.ReplicationSubnets())
		})
		return nil
	})
	if err != nil && ctx.Err() == nil {
		note := &wire.OSDNote{ID: wire.OSDID(id), Host: e.Conf.OSDHost, Device: cmp.Or(e.Conf.OSDDevice, dir), Reason: err.Error()}
		if behind := new(mapfile.BehindError); errors.As(err, &behind) {
			note.Refuses = &behind.Lacks
		}
		exits.Note(e, note)
	}
	return d, err
}

func osdCore(c *conf.Config) osd.Config {
	return osd.Config{LeaseNs: int64(c.OSDLease), GraceNs: int64(c.ReplGrace), HeartbeatNs: int64(c.OSDHeartbeat),
		ScrubNs: int64(c.ScrubEvery), RecoveryBytes: int64(c.RecoveryRate), CodeAfterNs: int64(c.ECAfter)}
}

// watchOSD keeps for health what must outlast the process: the disk's bad reads, where the OSD runs
// and why it ends. It returns the function that stops the OSD.
func watchOSD(d *Daemon, run *osdserver.Daemon) (stop func() error) {
	stopCounting := loadBadReads(d.dir.File(badReadsFile), run.UUID(), func() health.BadReads {
		c := run.StoreState().Counters
		return health.BadReads{Count: c.BadBlocks + c.BadPairs, Forgotten: run.Forgotten()}
	}, d.env.Log).serve(d.admin)
	state := run.StoreState()
	running := wire.OSDNote{ID: wire.OSDID(run.Instance().Num), Instance: run.Instance(), Host: state.Host, Device: cmp.Or(encryption.DiskOf(d.dir.Path), state.Device, d.dir.Path)}
	var noting sync.WaitGroup
	stopped := make(chan struct{})
	noting.Go(func() { exits.NoteUntil(stopped, d.env, &running) })
	return sync.OnceValue(func() error {
		close(stopped)
		ended := running
		ended.Reason = "it was stopped"
		if run.Err() != nil {
			ended.Reason = "it failed: " + run.Err().Error()
		}
		noting.Go(func() { exits.Note(d.env, &ended) }) // the disk may hang
		defer noting.Wait()
		stopCounting()
		return run.Close()
	})
}

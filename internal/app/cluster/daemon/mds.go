package daemon

import (
	"context"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/app/cluster/encryption"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
	"github.com/capstan-fs/capstan/wire"
)

// StartMDS starts a metadata daemon; the monitors give it a rank.
func StartMDS(ctx context.Context, e *connect.Env, name, dir, listen string) (*Daemon, error) {
	return startMDS(ctx, e, name, dir, listen, nil)
}

// StartMDSAlone is StartMDS for a process that runs nothing else, so that its CPU time is the rank's load.
func StartMDSAlone(ctx context.Context, e *connect.Env, name, dir, listen string) (*Daemon, error) {
	return startMDS(ctx, e, name, dir, listen, new(lean.BusyClock).Now)
}

func startMDS(ctx context.Context, e *connect.Env, name, dir, listen string, busy func() time.Duration) (*Daemon, error) {
	return start(ctx, e, dir, "mds", "mds."+name, func(d *Daemon) error {
		source, err := encryption.SourceOf(e.Conf)
		if err != nil {
			return err
		}
		d.serveEncryption(ctx, encryption.NewAgent(e.Conf, source))
		base := mdsserver.Config{
			Net: e.Net, Name: name, Listen: listen,
			MonAddrs: e.Monitors().Addrs(), OnMonMap: e.Monitors().Remember, Growth: e.Monitors(), Cluster: e.Conf.Cluster, Admin: d.admin,
			Log: e.Log.With().Str("daemon", "mds."+name).Logger(), Wrong: e.SeededBugs(),
			BusyClock: busy, Cores: int(lean.Cores()),
			Connected: func(cfg *mdsserver.Config, cluster *wire.Settings) { configureMDS(cfg, d.settings.Start(cluster)) },
		}
		run, err := mdsserver.Start(ctx, base)
		if err != nil {
			return explainStartError("mds."+name, listen, "mds_listen", err)
		}
		d.Addr, d.close, d.Failed, d.instance = run.Addr(), run.Close, run.Failed(), run.Instance()
		d.ShouldRestart = func(ctx context.Context, err error) bool {
			return errors.Is(err, mdsserver.ErrRetired) || errors.Is(err, mdsserver.ErrYield) ||
				errors.Is(err, mdsserver.ErrReplaced) && !run.NameTaken(ctx)
		}
		d.source = mdsMetrics(run)
		run.Register(d.admin)
		d.followSettings(run.ClusterSettings, func(c *conf.Config) {
			configureMDS(&base, c)
			run.Tune(base)
		})
		return nil
	})
}

func configureMDS(cfg *mdsserver.Config, c *conf.Config) {
	cfg.Validity, cfg.Revoke, cfg.Beacon = c.SessionValidity, c.RevokeDeadline, c.BeaconInterval
	cfg.MaxFileLocks, cfg.RstatLag = c.MaxFileLocks, c.RstatLag
	cfg.FreezeBudget, cfg.FreezeNames = c.FreezeBudget, c.FreezeNames
	cfg.Balance, cfg.BalanceNames, cfg.BalanceInterval = c.Balance, c.BalanceNames, c.BalanceInterval
	cfg.BalanceGain, cfg.BalanceLoad = float64(c.BalanceGain)/100, float64(c.BalanceLoad)/100
	cfg.StandbyReplay, cfg.RecoveryBudget = c.StandbyReplay, c.RecoveryBudget
	cfg.CacheBytes = mdsserver.CacheShare(mdsMemory(c, cfg.Log))
	cfg.MaxCaps, cfg.DirSplit = c.MDSMaxCaps, c.MDSDirSplit
	cfg.RootSnapshotsOnly = c.SnapshotTakers == "root"
	cfg.InlineMax, cfg.ObjectSize, cfg.Slow = uint32(c.InlineMax), uint32(c.ObjectSize), c.SlowOp
}

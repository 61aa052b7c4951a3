package daemon

import (
	"context"
	"errors"

	"github.com/capstan-fs/capstan/internal/cluster/connect"
	mdsserver "github.com/capstan-fs/capstan/mds/server"
)

// StartMDS starts a metadata daemon; the monitors give it a rank.
func StartMDS(ctx context.Context, e *connect.Env, name, dir, listen string) (*Daemon, error) {
	return start(ctx, e, dir, "mds", "mds."+name, func(d *Daemon) error {
		run, err := mdsserver.Start(ctx, mdsserver.Config{
			Net: e.Net, Name: name, Listen: listen,
			MonAddrs: e.Monitors().Addrs(), OnMonMap: e.Monitors().Remember, Cluster: e.Conf.Cluster, Admin: d.admin,
			Validity: e.Conf.SessionValidity, Revoke: e.Conf.RevokeDeadline, MaxFileLocks: e.Conf.MaxFileLocks, RstatLag: e.Conf.RstatLag,
			FreezeBudget: e.Conf.FreezeBudget, FreezeNames: e.Conf.FreezeNames,
			Balance: e.Conf.Balance, BalanceNames: e.Conf.BalanceNames, BalanceInterval: e.Conf.BalanceInterval,
			BalanceGain: float64(e.Conf.BalanceGain) / 100, BalanceLoad: float64(e.Conf.BalanceLoad) / 100,
			StandbyReplay: e.Conf.StandbyReplay, RecoveryBudget: e.Conf.RecoveryBudget,
			Beacon:     e.Conf.BeaconInterval,
			CacheBytes: mdsserver.CacheShare(MDSMemory(e)), MaxCaps: e.Conf.MDSMaxCaps, DirSplit: e.Conf.MDSDirSplit,
			InlineMax:  uint32(e.Conf.InlineMax),
			ObjectSize: uint32(e.Conf.ObjectSize), Log: e.Log.With().Str("daemon", "mds."+name).Logger(),
			Wrong: e.SeededBugs(), Slow: e.Conf.SlowOp,
		})
		if err != nil {
			return explainStartError("mds."+name, listen, "mds_listen", err)
		}
		d.Addr, d.close, d.Failed, d.instance = run.Addr(), run.Close, run.Failed(), run.Instance()
		d.ShouldRestart = func(ctx context.Context, err error) bool {
			return errors.Is(err, mdsserver.ErrRetired) || errors.Is(err, mdsserver.ErrReplaced) && !run.NameTaken(ctx)
		}
		d.source = mdsMetrics(run)
		run.Register(d.admin)
		return nil
	})
}

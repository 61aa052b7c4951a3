// Package session connects a client of the file system. It does not depend on FUSE.
package session

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync/atomic"

	"github.com/rs/zerolog"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/app/cluster/connect"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/shell/auth"
	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/monc"
	"github.com/capstan-fs/capstan/wire"
)

// Dial connects a new client, with its own instance, session and caches.
// explain, which may be nil, adds to the error if no rank answers.
func Dial(ctx context.Context, e *connect.Env, config func(*monc.Client) client.Config,
	explain func(*monc.Client) string) (*client.Client, *monc.Client, error) {
	mons, err := e.DialMonitorsAs(ctx, connect.NewInstance(wire.KindClient, 0))
	if err != nil {
		return nil, nil, err
	}
	// The first session is with rank 0. If that is damaged, it stays down until an operator repairs it.
	open, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	var opened atomic.Bool
	mons.OnMaps(func(_ *clustermap.OSDMap, f *clustermap.FSMap) {
		if f.Ranks[0].State == clustermap.RankDamaged && !opened.Load() {
			giveUp(errors.New("rank 0 is damaged"))
		}
	})
	cl, err := client.New(open, config(mons))
	opened.Store(true)
	if err == nil {
		cl.SetSlow(e.Conf.SlowOp)
		return cl, mons, nil
	}
	defer mons.Close()
	if ctx.Err() == nil && open.Err() != nil {
		err = context.Cause(open)
	}
	var detail string
	if explain != nil {
		detail = explain(mons)
	}
	return nil, nil, fmt.Errorf("no session with the MDS: %w (%s`capstan status` says what helps)", err, detail)
}

// Config is the usual configuration of a client. `capstan sessions` shows name.
func Config(e *connect.Env, mons *monc.Client, name string) client.Config {
	cluster, _ := mons.ClusterSettings()
	c, err := e.Conf.WithCluster(cluster)
	if err != nil {
		e.Log.Info().Err(err).Msg("ignoring a setting of the cluster")
	}
	cfg := client.Config{
		Cluster: client.NewCluster(client.ClusterConfig{Net: e.Net, Maps: mons, Cluster: mons.OSDMap().Cluster, Log: e.Log, SpreadReads: c.ReadSpread}),
		Host:    fmt.Sprintf("%s pid %d", name, os.Getpid()), Log: e.Log, Wrong: e.SeededBugs(),
		DirtyExpire: c.DirtyExpire, DirtyMax: dirtyMax(c), WantedDelay: c.WantedDelay, ReadAheadMax: readAheadMax(c, e.Log),
		Identity: auth.IdentityOf(e.Net),
	}
	if k, err := conf.LookupShared("dirty_max"); err == nil && k.Source(c) == conf.FromDefault {
		cfg.DirtyCeiling = cfg.ReadAheadMax
	}
	return cfg
}

// readAheadMax is a share of the host's or cgroup's memory. Whoever has lowered dirty_max wants a small mount.
func readAheadMax(c *conf.Config, log zerolog.Logger) int64 {
	if c.DirtyMax > 0 && c.DirtyMax < 64<<20 {
		return 0
	}
	available, err := lean.Available()
	if err != nil {
		log.Debug().Err(err).Msg("size the read cache")
	}
	return int64(min(available/32, 4<<30))
}

// dirtyMax converts the setting for client.Config, where 0 selects the default.
func dirtyMax(c *conf.Config) int64 {
	if c.DirtyMax == 0 {
		return -1
	}
	return int64(c.DirtyMax)
}

package server

import (
	"time"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// tuning is the part of Config that may change while the daemon runs. It is never changed in place.
type tuning struct {
	cacheBytes int64
	maxCaps    int
	balance    bool
	slow       time.Duration
	rootOnly   bool
}

func (c *Config) tuning() *tuning {
	return &tuning{c.CacheBytes, c.MaxCaps, c.Balance, c.Slow, c.RootSnapshotsOnly}
}

// Tune takes CacheBytes, MaxCaps, Balance, Slow and RootSnapshotsOnly from cfg.
func (d *Daemon) Tune(cfg Config) {
	next := cfg.tuning()
	d.obj.SetSlow(next.slow, d.slowObjectOp)
	d.mu.Lock()
	if old := d.tuning.Swap(next); *old != *next && d.rank != nil && !d.ended {
		d.rank.Tune(mds.Config{CacheBytes: next.cacheBytes, MaxCaps: next.maxCaps, RootSnapshotsOnly: next.rootOnly})
		if next.balance != old.balance { // otherwise `capstan balance off` stays in force
			d.rank.TurnBalancer(next.balance)
		}
		d.step(mds.Event{Kind: mds.Tick})
	}
	touched := d.takeTouched()
	d.mu.Unlock()
	flush(touched, nil)
}

// ClusterSettings returns the cluster-wide settings, and a channel that is closed when they change.
func (d *Daemon) ClusterSettings() (*wire.Settings, <-chan struct{}) { return d.mon.ClusterSettings() }

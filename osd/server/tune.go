package server

import (
	"time"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// Tune changes Config.Slow, and those parts of Config.Core that osd.OSD.Tune names.
func (d *Daemon) Tune(core osd.Config, slow time.Duration) {
	core.SlowNs = int64(slow)
	d.enter(func(int64) {
		d.cfg.Slow = slow
		d.core.Tune(core)
	})
}

func (d *Daemon) slowThreshold() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cfg.Slow
}

// ClusterSettings returns the cluster-wide settings, and a channel that is closed when they change.
func (d *Daemon) ClusterSettings() (*wire.Settings, <-chan struct{}) { return d.mon.ClusterSettings() }

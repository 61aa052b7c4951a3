package daemon

import (
	"github.com/capstan-fs/capstan/internal/app/cluster/settings"
	"github.com/capstan-fs/capstan/internal/base/lean"
	"github.com/capstan-fs/capstan/internal/base/logs"
	"github.com/capstan-fs/capstan/internal/shell/conf"
)

// followSettings passes the settings in force to tune, now and until the daemon is closed.
func (d *Daemon) followSettings(feed settings.Feed, tune func(*conf.Config)) {
	stop, closeDaemon := d.settings.Follow(feed), d.close
	d.settings.OnChange(tune)
	d.close = func() error {
		stop()
		return closeDaemon()
	}
}

// TuneProcess makes the log level and the memory limit follow the daemon's settings. It is for a
// process that runs nothing else.
func (d *Daemon) TuneProcess(level *logs.Level) {
	d.settings.OnChange(func(c *conf.Config) {
		if err := level.Set(c.LogLevel); err != nil {
			d.env.Log.Error().Err(err).Msg("the log level stays as it was")
		}
		if d.Role == "mds" {
			lean.Memory(int64(mdsMemory(c, d.env.Log)))
		}
	})
}

package server

import (
	"encoding/json"

	"github.com/capstan-fs/capstan/internal/shell/conf"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

// noSettings tells a subscriber that nothing is set, which is news after a restore.
var noSettings = &wire.Settings{}

// refuseSetting answers `config set` and `config unset` if the name or the value is wrong. The core
// does not know the settings.
func (d *Daemon) refuseSetting(c *msgr.Conn, f *msgr.Frame) bool {
	m, ok := f.Msg.(*wire.MonCommand)
	var words []string
	if !ok || json.Unmarshal(m.Args, &words) != nil || len(words) < 3 || words[0] != "config" {
		return false
	}
	var err error
	switch {
	case words[1] == "set" && len(words) == 4:
		_, err = conf.ParseShared(words[2], words[3])
	case words[1] == "unset" && d.fsm.now().Settings.Get(words[2]) == "": // a newer release may have set it
		_, err = conf.LookupShared(words[2])
	}
	if err != nil {
		_ = c.Send(f.Tid, &wire.MonCommandReply{Errno: mon.EINVAL, Text: err.Error()}) // a caller whose connection broke asks again
	}
	return err != nil
}

// Tune replaces Config.Settings while the monitor runs.
func (d *Daemon) Tune(set mon.Settings) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cfg.Settings = set
	if d.leader != nil {
		d.leader.Tune(set)
	}
}

// ClusterSettings returns the cluster-wide settings, and a channel that is closed when they change.
func (d *Daemon) ClusterSettings() (*wire.Settings, <-chan struct{}) {
	d.fsm.mu.Lock()
	defer d.fsm.mu.Unlock()
	return d.fsm.state.Settings, d.fsm.settingsChanged
}

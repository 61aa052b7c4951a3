package server

import (
	"time"

	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/osd/server/store"
)

// Waits answers the admin command "why".
type Waits struct {
	Ops      []osd.OpState    `json:"ops"`
	Silent   []osd.SilentPeer `json:"silent_peers,omitempty"`
	HostFull string           `json:"host_full,omitempty"` // its directory, while writes find no room there
}

func (d *Daemon) waits() Waits {
	w := Waits{Ops: d.Ops()}
	if s, ok := d.store.(*store.Store); ok && time.Since(s.HostFull()) < 2*time.Second {
		w.HostFull = d.cfg.Dir
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	w.Silent = d.core.SilentPeers(now())
	return w
}

package server

import (
	"github.com/capstan-fs/capstan/internal/shell/auth/keyring"
	"github.com/capstan-fs/capstan/wire"
)

// lastKeyChange caches the change that most connections need. Daemon.mu guards it.
type lastKeyChange struct {
	from, to *keyring.Roster
	change   *wire.KeyMapChange
}

// addKeys adds to m what a connection lacks of the ring, and returns the map that it then has. It returns nil
// if there is nothing to send.
func (d *Daemon) addKeys(m *wire.MonMaps, cn *conn, ring *keyring.Ring) *keyring.Roster {
	if ring == nil || cn.keys != nil && !d.keys.Outdates(ring, cn.keys) {
		return nil
	}
	keys := d.keys.KeyMap(ring, cn.c.Identity())
	if cn.keys != nil && !keys.Head().DaemonsOnly && cn.c.Level() >= wire.Level6 {
		if last := &d.keyChange; last.from != cn.keys || last.to != keys {
			*last = lastKeyChange{cn.keys, keys, keys.ChangeSince(cn.keys)}
		}
		m.KeyChange = d.keyChange.change
	}
	if m.KeyChange == nil {
		m.Keys = keys.Map()
	}
	return keys
}

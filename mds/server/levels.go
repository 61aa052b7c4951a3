package server

import "github.com/capstan-fs/capstan/wire"

// clientLevel is a connected client and the protocol level of its connection.
type clientLevel struct {
	Name  string     `json:"name"`
	At    string     `json:"at"`
	Level wire.Level `json:"level"`
}

// clientLevels is called with mu held and a rank.
func (d *Daemon) clientLevels() []clientLevel {
	levels := map[string]wire.Level{}
	for _, c := range d.conns {
		levels[c.Peer().Instance.String()] = c.Level()
	}
	list := []clientLevel{}
	for _, s := range d.rank.DumpSessions() {
		if level, ok := levels[s.Client]; ok {
			list = append(list, clientLevel{s.Client, s.Host, level})
		}
	}
	return list
}

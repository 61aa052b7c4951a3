package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// HostsOf returns the name of each OSD's CRUSH host.
func HostsOf(m *clustermap.OSDMap) map[wire.OSDID]string {
	hosts := make(map[wire.OSDID]string, len(m.OSDs))
	for _, b := range m.Crush.Buckets {
		for _, item := range b.Items {
			if item >= 0 && b.Type == crush.Host {
				hosts[wire.OSDID(item)] = b.Name
			}
		}
	}
	return hosts
}

// placeOf names an OSD's device and host, as far as they are known.
func (s State) placeOf(id wire.OSDID) string {
	if note := s.noteOf(id); note.Device != "" {
		return fmt.Sprintf("%s on %s", note.Device, note.Host)
	}
	host, _ := s.OSD.Crush.Parent(int32(id))
	return "on " + host.Name
}

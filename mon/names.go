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

// nameOSD names an OSD with its device and host, as far as they are known.
func (s State) nameOSD(id wire.OSDID) string {
	if note := s.noteOf(id); note.Device != "" {
		return fmt.Sprintf("osd.%d (%s on %s)", id, note.Device, note.Host)
	}
	if host, ok := s.OSD.Crush.Parent(int32(id)); ok {
		return fmt.Sprintf("osd.%d (on %s)", id, host.Name)
	}
	return fmt.Sprintf("osd.%d", id)
}

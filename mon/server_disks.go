package mon

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// placeOSD returns the CRUSH map with a booting OSD in it. A known OSD stays where it is, unless
// its disk has moved from one server to another. A server keeps its rack and zone.
func (s State) placeOSD(c *OSDBoot) (crush.Map, error) {
	m, t, to := s.OSD.Crush, s.table(), c.location()
	onServer := t.named(to.Host) >= 0
	device, known := m.Device(int32(c.ID))
	switch from := locationOf(&m, int32(c.ID)).Host; {
	case !known:
		device = crush.Device{ID: int32(c.ID), Weight: c.weight(), Class: c.Class}
	case onServer && from != to.Host && t.named(from) >= 0:
		m = m.WithoutDevice(device.ID)
	default:
		return m, nil
	}
	if i := slices.IndexFunc(m.Buckets, func(b crush.Bucket) bool { return b.Name == to.Host }); onServer && i >= 0 {
		above := locationOf(&m, m.Buckets[i].ID)
		to.Zone, to.Rack = above.Zone, cmp.Or(above.Rack, to.Rack)
	}
	return m.WithDevice(device, s.completeLocation(&m, to))
}

// movedAway reports whether an OSD that a server still lists has booted on another server.
func (s State) movedAway(id wire.OSDID, server string) bool {
	t := s.table()
	i := t.named(locationOf(&s.OSD.Crush, int32(id)).Host)
	return i >= 0 && t.Servers[i].Name != server &&
		slices.ContainsFunc(t.Servers[i].Disks, func(d Disk) bool { return d.OSD == id })
}

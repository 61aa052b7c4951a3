package mon

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// AbandonedMonitors lists the monitors of servers that seem dead for good: the leader has seen all their
// OSDs down for OutAfter, and no maintenance is planned there. Only the shell can ask the monitors themselves.
func (l *Leader) AbandonedMonitors() (names []string) {
	if l.state.tooManyDown() {
		return nil
	}
	recent := func(id wire.OSDID) bool {
		life := l.osds[id]
		return l.state.OSD.OSDs[id].Up || life == nil || life.downAt == 0 || l.now-life.downAt < l.set.OutAfter
	}
	for _, in := range l.state.Mon.Mons {
		work, osds := l.state.table().maintenanceOf(in.Name), l.state.osdsOf(in.Name)
		if work.HeldUntil <= l.unixTime && !work.retires() && len(osds) > 0 && !slices.ContainsFunc(osds, recent) {
			names = append(names, in.Name)
		}
	}
	return names
}

// MonitorHeir chooses a running server without a monitor to take over that of a dead one. It crowds no
// rack or zone more than the dead monitor's was, since the quorum would otherwise depend on it afterwards.
func (s State) MonitorHeir(dead string) (heir clustermap.MonInfo, found bool) {
	t := s.table()
	left := slices.DeleteFunc(slices.Clone(s.Mon.Mons), func(in clustermap.MonInfo) bool { return in.Name == dead })
	deadRack, deadZone := s.monitorsBeside(dead, left)
	fewest := 0
	for _, server := range t.Servers {
		_, has := s.Mon.ByName(server.Name)
		runs := slices.ContainsFunc(s.osdsOf(server.Name), func(id wire.OSDID) bool { return s.OSD.OSDs[id].Up })
		if has || !runs || !t.stays(server) {
			continue
		}
		rack, zone := s.monitorsBeside(server.Name, left)
		if rack <= deadRack && zone <= deadZone && (!found || rack+zone < fewest) {
			heir, found, fewest = server.monitor(), true, rack+zone
		}
	}
	return heir, found
}

// monitorsBeside counts those in the rack and in the zone of a server.
func (s State) monitorsBeside(server string, mons []clustermap.MonInfo) (rack, zone int) {
	locate := func(name string) crush.Location {
		at, _ := locationOfBucket(&s.OSD.Crush, name)
		return at
	}
	here := locate(server)
	for _, in := range mons {
		there := locate(in.Name)
		if there.Rack == here.Rack {
			rack++
		}
		if there.Zone == here.Zone {
			zone++
		}
	}
	return rack, zone
}

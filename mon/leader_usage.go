package mon

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// staleUsage is the longest time for which the map shows outdated usage that does not matter to df.
const staleUsage = 3600 * second

func differs(a, b, of uint64) bool { return max(a, b)-min(a, b) > of/200 }

// usageMoved reports whether an OSD's report differs from the map by more than half a percent. Its
// size changes too, with the room that others leave on the host's disk.
func (l *Leader) usageMoved(o clustermap.OSD) bool {
	life := l.osds[o.ID]
	return life != nil && life.total != 0 && (differs(life.used, o.Used, life.total) || differs(life.total, o.Total, life.total))
}

// movedUsage returns the change that records the usage that has moved, or nil if none has.
func (l *Leader) movedUsage() *Usage {
	var moved []OSDUsage
	for _, id := range l.state.OSD.OSDIDs() {
		if l.usageMoved(l.state.OSD.OSDs[id]) {
			moved = append(moved, OSDUsage{ID: id, Total: l.osds[id].total, Used: l.osds[id].used})
		}
	}
	if moved == nil {
		return nil
	}
	full, near := l.flags()
	return &Usage{OSDs: moved, Full: full, NearFull: near}
}

// usageDrift says whether df is off by half a percent of a device class, and whether it promises that
// much more than the fullest OSD allows.
func (l *Leader) usageDrift() (off, tooMuch bool) {
	const whole = 1 << 20
	type sums struct{ total, used, fullest uint64 }
	add := func(s sums, total, used uint64) sums {
		return sums{s.total + total, s.used + used, max(s.fullest, used/max(total/whole, 1))}
	}
	m := l.state.OSD
	recorded, reported := map[string]sums{}, map[string]sums{}
	for _, d := range m.DataDevices("") {
		o := m.OSDs[wire.OSDID(d.ID)]
		if life := l.osds[o.ID]; life != nil && life.total != 0 {
			recorded[d.Class] = add(recorded[d.Class], o.Total, o.Used)
			reported[d.Class] = add(reported[d.Class], life.total, life.used)
		}
	}
	for class, a := range reported {
		b := recorded[class]
		fullest := differs(a.fullest, b.fullest, whole)
		off = off || fullest || differs(a.total, b.total, a.total) || differs(a.used, b.used, a.total)
		tooMuch = tooMuch || fullest && a.fullest > b.fullest
	}
	return off, tooMuch
}

// recordUsage lets the map catch up with the reports. A large cluster gives usage an epoch of its
// own only for the sake of df, and less often while data moves. Otherwise it travels with a batch.
func (l *Leader) recordUsage() {
	if l.movedUsage() == nil {
		return
	}
	if !l.state.finalized() || len(l.state.OSD.OSDs) <= fewOSDs {
		l.usage(l.flags())
		return
	}
	switch off, tooMuch := l.usageDrift(); {
	case tooMuch:
		l.batcher.due = min(l.batcher.due, l.now+l.batcher.hold(maxHoldDegraded))
	case off || l.now-l.usageAt >= staleUsage:
		l.batcher.due = min(l.batcher.due, l.now+l.batcher.hold(maxHoldMoving))
	}
}

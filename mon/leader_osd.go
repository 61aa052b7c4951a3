package mon

import (
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// osdLife is what this leader knows of an OSD beyond the map.
type osdLife struct {
	instance wire.Instance
	conn     ConnID
	level    wire.Level
	heardAt  int64 // 0: never under this leader
	brokenAt int64 // its connection ended then; 0: it stands
	downAt   int64 // first seen down in the map; 0: up
	reports  map[wire.OSDID]int64
	refused  bool
	total    uint64
	used     uint64
	gone     uint64  // objects of removed pools that it has
	boots    []int64 // of one life after it was marked down, within FlapWindow
	heldAt   int64   // kept down since; 0: not
	rival    rival
}

func (l *Leader) life(id wire.OSDID) *osdLife {
	o := l.osds[id]
	if o == nil {
		o = &osdLife{reports: map[wire.OSDID]int64{}}
		l.osds[id] = o
	}
	return o
}

// heard notes a sign of life.
func (l *Leader) heard(id wire.OSDID, i wire.Instance, from ConnID) {
	o := l.life(id)
	if o.instance != i {
		o.instance = i
		clear(o.reports)
		o.refused = false
		o.boots, o.heldAt = nil, 0
	}
	o.conn, o.heardAt, o.brokenAt = from, max(l.now, 1), 0
}

func (l *Leader) stats(m *wire.OSDStats, from ConnID) {
	if o, ok := l.state.OSD.OSDs[m.ID]; !ok || o.Instance != m.Instance {
		return // not booted yet, or a life that is over
	}
	l.heard(m.ID, m.Instance, from)
	o := l.life(m.ID)
	o.total, o.used, o.gone = m.Total, m.Used, m.Gone
	for _, s := range m.PGs {
		if _, ok := l.state.OSD.PGs[s.PG]; ok {
			l.pgStats[s.PG] = s
		}
	}
	if m.Used/max(m.Total/1000, 1) >= min(l.set.NearFullPct, l.set.FullPct)*10 || l.state.OSD.NearFull {
		l.decideFlags() // it visits every OSD
	}
}

// report takes a peer's word that an OSD does not answer. It counts only from an OSD that is
// up itself, about the life that is up.
func (l *Leader) report(m *wire.OSDFailure, peer wire.Instance) {
	r, ok := l.state.OSD.OSDs[m.Reporter]
	t, known := l.state.OSD.OSDs[m.Target]
	if !ok || !known || !r.Up || r.Instance != peer || !t.Up || t.Instance != m.Instance || m.Reporter == m.Target {
		return
	}
	o := l.life(m.Target)
	if m.Alive {
		delete(o.reports, m.Reporter)
		return
	}
	o.reports[m.Reporter] = l.now
	o.refused = o.refused || m.Refused
	l.decideDown()
}

// decideDown marks down who is silent, or reported by two peers (by one, when no second one
// is up), or whose host refuses connections to it.
func (l *Leader) decideDown() {
	m := l.state.OSD
	up := 0
	for _, o := range m.OSDs {
		if o.Up {
			up++
		}
	}
	for _, id := range m.OSDIDs() {
		o, life := m.OSDs[id], l.life(id)
		if !o.Up {
			if life.downAt == 0 {
				life.downAt = max(l.now, 1)
			}
			clear(life.reports)
			life.refused = false
			continue
		}
		life.downAt = 0
		if life.instance != o.Instance && !life.instance.IsZero() {
			continue // its next life is booting
		}
		reports := 0
		for r, at := range life.reports {
			if l.now-at <= l.set.ReportAge && m.OSDs[r].Up {
				reports++
			}
		}
		reason := ""
		switch {
		case m.InstanceEnded(o.Instance):
			reason = "its process ended"
		case life.refused && reports > 0:
			reason = "connection refused"
		case reports >= min(2, max(up-1, 1)):
			reason = fmt.Sprintf("reported by %d", reports)
		case life.brokenAt != 0 && l.now-life.brokenAt >= l.set.OSDBroken:
			reason = "connection to the monitor ended"
		case l.now-max(life.heardAt, l.since) >= l.set.OSDSilence:
			reason = "silent"
		}
		if reason != "" {
			l.decideOnce(fmt.Sprintf("down osd.%d", id), &OSDDown{ID: id, Instance: o.Instance, Reason: reason})
		}
	}
}

// decideDrops takes OSDs that are down out of in-sync sets, all PGs of one in one change.
func (l *Leader) decideDrops() {
	m := l.state.OSD
	if l.isCold() || l.state.tooManyDown() {
		return
	}
	drops := map[clustermap.Member][]PGAt{}
	var order []clustermap.Member
	for _, pg := range l.pgs().stranded.sorted() {
		cfg := m.PGs[pg]
		for _, mb := range cfg.InSync {
			if m.IsUp(mb) || len(cfg.InSync) == 1 || mayDrop(m, false, pg, cfg, mb) != nil {
				continue
			}
			if l.mayReturn(mb) {
				continue
			}
			if drops[mb] == nil {
				order = append(order, mb)
			}
			drops[mb] = append(drops[mb], PGAt{PG: pg, Interval: cfg.Interval})
		}
	}
	for _, mb := range order {
		l.decideOnce(fmt.Sprintf("drop osd.%d %v", mb.ID, mb.UUID), &PGDrop{Member: mb, PGs: drops[mb]})
	}
}

// decideSurplus lets members go that the up set does not want, one a time of each PG.
func (l *Leader) decideSurplus() {
	if l.isCold() || l.state.tooManyDown() {
		return
	}
	drops := l.pgs().surplus
	for _, pg := range slices.SortedFunc(maps.Keys(drops), clustermap.ComparePG) {
		l.decideOnce("surplus "+pg.String(), drops[pg])
	}
}

// decideOut gives the share of an OSD that is down for long to others, and takes it back when
// it returns (a boot sets In).
func (l *Leader) decideOut() {
	m := l.state.OSD
	if l.state.tooManyDown() {
		return
	}
	onHold := l.heldOSDs()
	for _, id := range m.OSDIDs() {
		o, life := m.OSDs[id], l.osds[id]
		if life != nil && life.heardAt > life.downAt && l.now-life.heardAt < l.set.OSDSilence {
			continue // its boot is under way: this would come after it, and nothing would take it back
		}
		if !o.Up && o.In && life != nil && life.downAt != 0 && l.now-life.downAt >= l.set.OutAfter && !slices.Contains(onHold, id) {
			l.decideOnce(fmt.Sprintf("out osd.%d", id), &OSDPlace{ID: id, In: false, Reweight: o.Reweight})
		}
	}
}

// flags: the fullest OSD decides, for any PG may be on it. Full ends half a percent lower
// than it begins.
func (l *Leader) flags() (full, near bool) {
	m := l.state.OSD
	for id, o := range m.OSDs {
		total, used := o.Total, o.Used
		if life := l.osds[id]; life != nil && life.total != 0 {
			total, used = life.total, life.used
		}
		if !o.Up || total == 0 {
			continue
		}
		permille := used / max(total/1000, 1)
		limit := l.set.FullPct * 10
		if m.Full {
			limit -= 5
		}
		full = full || permille >= limit
		near = near || permille >= l.set.NearFullPct*10
	}
	return full, near
}

// decideFlags acts at once when a flag must change; usage alone waits for decideUsage.
func (l *Leader) decideFlags() {
	full, near := l.flags()
	if full != l.state.OSD.Full || near != l.state.OSD.NearFull {
		l.usage(full, near)
	}
}

func (l *Leader) usage(full, near bool) {
	c := &Usage{Full: full, NearFull: near}
	for _, id := range l.state.OSD.OSDIDs() {
		if life := l.osds[id]; life != nil && life.total != 0 {
			c.OSDs = append(c.OSDs, OSDUsage{ID: id, Total: life.total, Used: life.used})
		}
	}
	if l.decideOnce("usage", c) {
		l.usageAt = l.now
	}
}

// decideUsage records usage that moved by more than half a percent, now and then.
func (l *Leader) decideUsage() {
	l.decideFlags()
	if l.now-l.usageAt < l.set.UsageEvery {
		return
	}
	if len(l.pgStats) > len(l.state.OSD.PGs) { // a pool was removed
		maps.DeleteFunc(l.pgStats, func(pg wire.PGID, _ wire.PGStat) bool { _, is := l.state.OSD.PGs[pg]; return !is })
	}
	l.recordUsage()
}

// flapping says for how long a living OSD that was marked down and came back too often is
// still kept down: its network or disk is ill, and each of its boots is a new interval, a
// pause, of all its PGs. A process that was started again is a new life and no flap. Nobody is
// kept down while another OSD is down too: then it is needed, or the illness is not its own.
func (l *Leader) flapping(m *wire.OSDBoot) int64 {
	o, known := l.state.OSD.OSDs[m.ID]
	if l.set.FlapBoots == 0 || !known || o.Up || o.Instance != m.Instance {
		return 0
	}
	for id, other := range l.state.OSD.OSDs {
		if id != m.ID && other.In && !other.Up {
			return 0
		}
	}
	life := l.life(m.ID)
	if life.heldAt != 0 {
		if left := life.heldAt + l.set.FlapWindow/2 - l.now; left > 0 {
			return left
		}
		life.heldAt, life.boots = 0, nil
	}
	life.boots = slices.DeleteFunc(life.boots, func(at int64) bool { return l.now-at > l.set.FlapWindow })
	if len(life.boots) < l.set.FlapBoots {
		life.boots = append(life.boots, l.now)
		return 0
	}
	life.heldAt = max(l.now, 1)
	return l.set.FlapWindow / 2
}

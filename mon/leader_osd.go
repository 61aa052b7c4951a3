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
	total    uint64
	used     uint64
	gone     uint64 // objects of removed pools that it has
	rival    rival

	logged   uint64        // see wire.OSDStats
	loggedBy wire.Instance // the life that has reported it
}

func (l *Leader) life(id wire.OSDID) *osdLife {
	o := l.osds[id]
	if o == nil {
		o = &osdLife{}
		l.osds[id] = o
	}
	return o
}

// heard notes a sign of life.
func (l *Leader) heard(id wire.OSDID, i wire.Instance, from ConnID) {
	o := l.life(id)
	o.instance = i
	if o.conn != from && !slices.Contains(l.heardOn[from], o) {
		l.heardOn[from] = append(l.heardOn[from], o)
	}
	o.conn, o.heardAt, o.brokenAt = from, max(l.now, 1), 0
}

func (l *Leader) stats(m *wire.OSDStats, from ConnID) {
	if o, ok := l.state.OSD.OSDs[m.ID]; !ok || o.Instance != m.Instance {
		return // not booted yet, or a life that is over
	}
	l.heard(m.ID, m.Instance, from)
	l.judge.Heard(l.now, m.Instance, l.state.OSD.OSDs[m.ID].Addr)
	o := l.life(m.ID)
	wasFull, wasNear := l.flagsOf(l.state.OSD.OSDs[m.ID])
	o.total, o.used, o.gone = m.Total, m.Used, m.Gone
	if m.Logged != 0 {
		o.logged, o.loggedBy = m.Logged, m.Instance
	}
	for _, s := range m.PGs {
		if _, ok := l.state.OSD.PGs[s.PG]; ok {
			l.notePGStat(s)
		}
	}
	if full, near := l.flagsOf(l.state.OSD.OSDs[m.ID]); full != wasFull || near != wasNear {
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
	l.judge.Heard(l.now, peer, r.Addr)
	l.judge.Complain(l.now, peer, m)
	if m.Refused {
		l.decideDown()
	}
}

// decideDown marks down the OSDs that are dead or quarantined.
func (l *Leader) decideDown() {
	m := l.state.OSD
	missed := l.judge.Missed()
	inDoubt := l.judge.InDoubt(l.now)
	for _, id := range m.OSDIDs() {
		o, life := m.OSDs[id], l.life(id)
		if !o.Up {
			if life.downAt == 0 {
				life.downAt = max(l.now, 1)
				l.judge.MarkedDown(o.Instance)
			}
			continue
		}
		life.downAt = 0
		if life.instance != o.Instance && !life.instance.IsZero() {
			continue // its next life is booting
		}
		if reason := l.downReason(o, life, missed[o.Instance], inDoubt); reason != "" {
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
		if life != nil && life.heardAt > life.downAt && l.now-life.heardAt < l.set.OSDSilence && !l.quarantined(o) {
			continue // its boot is under way: this would come after it, and nothing would take it back
		}
		if !o.Up && o.In && life != nil && life.downAt != 0 && l.now-life.downAt >= l.set.OutAfter && !slices.Contains(onHold, id) {
			l.decideOnce(fmt.Sprintf("out osd.%d", id), &OSDPlace{ID: id, In: false, Reweight: o.Reweight})
		}
	}
}

// flags: the fullest OSD decides, for any PG may be on it.
func (l *Leader) flags() (full, near bool) {
	for _, o := range l.state.OSD.OSDs {
		isFull, isNear := l.flagsOf(o)
		full, near = full || isFull, near || isNear
	}
	return full, near
}

// flagsOf returns the flags that one OSD calls for. Full ends half a percent lower than it begins.
func (l *Leader) flagsOf(o clustermap.OSD) (full, near bool) {
	total, used := o.Total, o.Used
	if life := l.osds[o.ID]; life != nil && life.total != 0 {
		total, used = life.total, life.used
	}
	if !o.Up || total == 0 {
		return false, false
	}
	permille, limit := used/max(total/1000, 1), l.set.FullPct*10
	if l.state.OSD.Full {
		limit -= 5
	}
	return permille >= limit, permille >= l.set.NearFullPct*10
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

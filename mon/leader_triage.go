package mon

import (
	"fmt"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/triage"
	"github.com/capstan-fs/capstan/wire"
)

// The leader gives its triage.Judge what daemons report, and acts on the verdicts.

const (
	// keptDownAsk is how often an OSD that is kept down asks again.
	keptDownAsk = second / 2
	// missedAfter is the silence towards the monitor from which a peer's complaint proves a death.
	missedAfter = 5 * second / 2
)

func (s Settings) triage() triage.Settings {
	return triage.Settings{ComplaintAge: s.ReportAge, Memory: s.FlapWindow, Returns: s.FlapBoots, WarnOnly: s.NoQuarantine}
}

// SetAddr gives the monitor's own address, so that the leader can tell when its own host is at fault.
func (l *Leader) SetAddr(addr string) { l.judge.SetAddr(addr) }

// probeReport ignores a process that wants the id of an OSD that is up, and one that was fenced.
func (l *Leader) probeReport(ev Message, m *wire.ProbeReport) {
	holder, known := l.state.OSD.OSDs[wire.OSDID(ev.Peer.Num)]
	isOSD := ev.Peer.Kind == wire.KindOSD && known && (!holder.Up || holder.Instance == ev.Peer)
	plan := &wire.ProbePlan{}
	if (isOSD || ev.Peer.Kind == wire.KindMDS) && !l.state.OSD.IsBlocklisted(ev.Peer) && len(m.Name)+len(m.Addr) <= maxNoteBytes {
		plan = l.judge.Report(l.now, ev.Peer, m)
	}
	l.send(ev.From, ev.Tid, plan)
}

// refuseSick answers the boot of an OSD that is kept down, and returns nil for any other.
func (l *Leader) refuseSick(m *wire.OSDBoot, level wire.Level) *wire.OSDBooted {
	l.judge.Heard(l.now, m.Instance, m.Addr)
	o, known := l.state.OSD.OSDs[m.ID]
	if !known || o.Up {
		return nil
	}
	why := l.judge.KeepDown(l.now, m.Instance, o.Instance == m.Instance, level >= wire.Level5)
	if why == "" {
		return nil
	}
	return &wire.OSDBooted{Errno: EAGAIN, WaitMs: uint32(keptDownAsk / 1e6), Epoch: l.state.OSD.Epoch,
		Text: fmt.Sprintf("osd.%d is kept down: %s", m.ID, why)}
}

// refuseDrop returns an error while it is open whether a silent member is the one at fault.
func (l *Leader) refuseDrop(m *wire.PGCAS) error {
	osds := l.state.OSD
	needed := len(osds.PGs[m.PG].InSync)-len(m.DropMembers) < osds.Pools[m.PG.Pool].MinSize
	for _, mb := range m.DropMembers {
		if !m.Silent || !osds.IsUp(mb) {
			continue
		}
		if why := l.judge.KeepMember(l.now, m.Instance, osds.OSDs[mb.ID].Instance, needed); why != "" {
			return refuse(EAGAIN, "pg %v: osd.%d stays: %s", m.PG, mb.ID, why)
		}
	}
	return nil
}

// downReason says why an OSD that is up must be marked down, or returns "".
func (l *Leader) downReason(o clustermap.OSD, life *osdLife, missed triage.Missed, inDoubt bool) string {
	silence := l.now - max(life.heardAt, l.since)
	switch {
	case l.state.OSD.InstanceEnded(o.Instance):
		return "its process ended"
	case missed.Refused && life.conn == 0:
		return "connection refused"
	case inDoubt || l.judge.Excused(l.now, o.Instance, silence):
	case life.brokenAt != 0 && l.now-life.brokenAt >= l.set.OSDBroken:
		return "connection to the monitor ended"
	case missed.Peers > 0 && silence >= missedAfter:
		return fmt.Sprintf("reported by %d", missed.Peers)
	case silence >= l.set.OSDSilence:
		return "silent"
	}
	return l.judge.Quarantined(o.Instance, o.Addr)
}

func (l *Leader) quarantined(o clustermap.OSD) bool {
	return l.judge.Quarantined(o.Instance, o.Addr) != ""
}

func (l *Leader) suspected(d clustermap.DaemonInfo) bool {
	return l.judge.Suspected(d.Instance, d.Addr)
}

// mustLeave reports whether the holder of a rank is quarantined, and its heir is better off.
func (l *Leader) mustLeave(holder clustermap.DaemonInfo, heir *mdsLife) bool {
	return heir != nil && l.judge.Quarantined(holder.Instance, holder.Addr) != "" && !l.suspected(heir.info)
}

func (l *Leader) showSuspects() any { return l.judge.Findings(l.now) }

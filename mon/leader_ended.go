package mon

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// daemonEnded acts on a death that is certain. The instance is fenced before anything else changes.
func (l *Leader) daemonEnded(ev Message, i wire.Instance) {
	const reason = "its process ended"
	_, _, holds := l.state.FS.Holder(i)
	done := func(s State, err error) wire.Message {
		l.mdss.leases.void(i)
		return monReply(s, err)
	}
	switch {
	case i.Kind == wire.KindOSD || holds:
		l.propose(&Block{Instance: i, Reason: reason, Clean: true}, request{to: ev.From, tid: ev.Tid, reply: done})
	case i.Kind == wire.KindMDS:
		l.mdss.forget(i)
		l.send(ev.From, ev.Tid, done(l.state, nil))
	default:
		l.send(ev.From, ev.Tid, monReply(l.state, refuse(EINVAL, "%v is neither an OSD nor an MDS", i)))
	}
}

// stopOfHolder returns the change that takes a rank from a daemon that reports a clean stop. A standby
// may have been given the rank while it stopped. It then knows neither what the rank has, nor that an
// earlier holder may still have a lease.
func stopOfHolder(rank wire.Rank, in clustermap.RankInfo, m *wire.MDSBeacon) Change {
	replaying := in.State == clustermap.RankReplay
	switch {
	case in.LeaseWait && (replaying || in.State == clustermap.RankCreating):
		return &MDSFail{Rank: rank, Instance: m.Instance, Reason: "stopped"}
	case replaying || m.Subtrees > 0: // a holder must serve what is left, whatever the number of ranks
		return &MDSState{Rank: rank, Instance: m.Instance, State: clustermap.RankFailed}
	}
	return &MDSState{Rank: rank, Instance: m.Instance, State: clustermap.RankStopped}
}

// removeStandby precedes a fence, after which the FSMap's list of standbys could not lose i.
func (l *Leader) removeStandby(i wire.Instance) {
	if _, _, holds := l.state.FS.Holder(i); i.Kind == wire.KindMDS && !holds {
		l.propose(&MDSStandby{Daemon: clustermap.DaemonInfo{Instance: i}, Gone: true}, request{})
	}
}

// mayReturn reports whether a member that is down keeps its place for now, since copying takes
// longer than a short absence.
func (l *Leader) mayReturn(mb clustermap.Member) bool {
	o, known := l.state.OSD.OSDs[mb.ID]
	life := l.osds[mb.ID]
	switch {
	case !known || o.UUID != mb.UUID || l.quarantined(o):
		return false
	case life == nil || life.downAt == 0:
		return true
	case l.set.DropEnded && l.state.OSD.Ended(mb) && l.serving():
		return false
	}
	absent := l.since
	if life.heardAt != 0 {
		absent = life.heardAt + second // when its next report was due
	}
	return l.now-min(absent, life.downAt) < l.set.DropGrace
}

// serving reports whether some rank has a holder. None has while a whole cluster stops.
func (l *Leader) serving() bool {
	for _, in := range l.state.FS.Ranks {
		if !in.Daemon.Instance.IsZero() {
			return true
		}
	}
	return false
}

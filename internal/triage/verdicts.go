package triage

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// stuckAfter is for how long the core of an OSD that runs may be silent without a cause.
	stuckAfter = 10 * second
	// dropAfter is the last resort against a member that runs, passes its probes and does not answer. It
	// is four times as long if either disk is loaded.
	dropAfter = 30 * second
	// hearAllAfter is when a new leader has had a report of every daemon.
	hearAllAfter = 2 * second
)

// daemonAt also describes a daemon that has not reported, so that the verdict on its host applies.
func (j *Judge) daemonAt(i wire.Instance, addr string) *daemon {
	if d := j.roster.find(i); d != nil {
		return d
	}
	return &daemon{instance: i, host: HostOf(addr)}
}

// Quarantined says why a daemon must be out of service, or returns "".
func (j *Judge) Quarantined(i wire.Instance, addr string) string {
	if len(j.suspects) == 0 {
		return ""
	}
	if s := j.quarantineOf(j.daemonAt(i, addr)); s != nil {
		return "quarantined: " + s.evidence
	}
	return ""
}

// Suspected reports whether a daemon should get no new work.
func (j *Judge) Suspected(i wire.Instance, addr string) bool {
	return len(j.suspects) > 0 && j.suspected(j.daemonAt(i, addr))
}

// Missed counts the peers that miss the heartbeats of an OSD, and says whether one was refused.
type Missed struct {
	Peers   int
	Refused bool
}

// Missed sums up the complaints. They confirm the death of an OSD that the monitor misses too.
func (j *Judge) Missed() map[wire.Instance]Missed {
	all := map[wire.Instance]Missed{}
	for _, d := range j.roster.all {
		for i, c := range d.complaints {
			if c.missedAt != 0 {
				all[i] = Missed{all[i].Peers + 1, all[i].Refused || c.refused}
			}
		}
	}
	return all
}

// Excused reports whether an OSD whose core has been silent for some time is only late.
func (j *Judge) Excused(now int64, i wire.Instance, silence int64) bool {
	d := j.roster.find(i)
	if d == nil {
		return j.maySeekLeader(now, i)
	}
	return d.reporting(now) && (silence < stuckAfter || loaded(d.disk) || latencyMs(d.disk) >= waitingMs)
}

// maySeekLeader reports whether an OSD that this leader has never heard may still be looking for it. The
// former leader's host may be sick, and then complains about all others. So it takes two hosts to tell.
func (j *Judge) maySeekLeader(now int64, i wire.Instance) bool {
	if now-j.since >= doubtUntil || len(j.cluster.Hosts()) < 3 {
		return false
	}
	missedBy := map[string]bool{}
	for _, d := range j.roster.all {
		if d.complaints[i].missedAt != 0 {
			missedBy[d.host] = true
		}
	}
	return len(missedBy) < 2
}

// KeepDown says why an OSD that is down may not boot yet, or returns "". returning says that this
// same instance was marked down. The OSD must have been heard.
func (j *Judge) KeepDown(now int64, i wire.Instance, returning, probes bool) string {
	d := j.roster.find(i)
	if returning && j.quarantineOf(d) == nil {
		if doubt := j.doubtAbout(now, d); doubt != "" && probes && j.obstacle(daemonPart(d), false) == "" {
			return doubt
		}
		j.countReturn(now, d)
	}
	return j.Quarantined(i, d.addr)
}

// doubtAbout says what speaks against d without being confirmed.
func (j *Judge) doubtAbout(now int64, d *daemon) string {
	if now-j.since < hearAllAfter {
		return "the leading monitor is new, and waits for the results of the probes"
	}
	if now < j.calmAt {
		return ""
	}
	if usual := j.usualLatencyMs(now, j.peersOf(d)); late(d.disk) && usual > 0 && uint64(latencyMs(d.disk)) >= slowFactor*usual {
		return "its disk is slow"
	}
	for _, s := range j.suspects {
		if !s.confirmed && j.contains(s.part, d) {
			return s.evidence
		}
	}
	for _, from := range j.roster.all {
		for _, s := range from.links {
			if s.Peer == d.instance && bad(s) && from.reporting(now) && !j.suspected(from) {
				return j.describe([]link{{from, d, s}})
			}
		}
	}
	return ""
}

// countReturn puts an OSD on probation that keeps falling silent. Each time pauses all its PGs.
func (j *Judge) countReturn(now int64, d *daemon) {
	if r, released := j.releases[daemonPart(d)]; j.set.Returns == 0 || released && now-r.at < reportLasts {
		return
	}
	d.returns = slices.DeleteFunc(d.returns, func(at int64) bool { return now-at > j.set.Memory })
	if len(d.returns) < j.set.Returns {
		d.returns = append(d.returns, now)
		return
	}
	evidence := fmt.Sprintf("it was marked down more than %d times in %d s", j.set.Returns, j.set.Memory/second)
	j.sentence(now, j.charge(now, daemonPart(d), charge{kind: Unsteady, subject: j.nameOf(d, oneDaemon), evidence: evidence}))
}

// KeepMember says why a primary may not yet drop a member that does not answer it, or returns "".
// A sick primary would otherwise drop its healthy members, and become the one that the PG needs.
// needed says that the PG would take no writes without the member.
func (j *Judge) KeepMember(now int64, primary, member wire.Instance, needed bool) string {
	from, to := j.roster.find(primary), j.roster.find(member)
	if j.InDoubt(now) {
		return "the leading monitor's own network may be at fault"
	}
	if to == nil && j.maySeekLeader(now, member) {
		return "it may not have found the new leader yet"
	}
	if from == nil || to == nil || !to.reporting(now) {
		return ""
	}
	c := from.complaints[member]
	if c.dropSince == 0 || now-c.dropAt > reportLasts {
		c.dropSince = max(now, 1)
	}
	c.dropAt = now
	from.complaints[member] = c
	switch {
	case needed:
		return "it runs, and the PG would take no writes without it"
	case j.suspected(from):
		return "the primary itself may be at fault"
	case now < j.calmAt:
		return "the network as a whole may be at fault"
	case slices.ContainsFunc(j.suspects, func(s *suspect) bool { return s.confirmed && !s.common && j.contains(s.part, to) }):
	case now-c.dropSince < dropAfter || now-c.dropSince < 4*dropAfter && (loaded(to.disk) || loaded(from.disk)):
		return "it runs, and may only be busy"
	}
	return ""
}

package triage

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A leader that misses most hosts is more likely to be at fault than they are. It then takes nobody for
// dead, and makes way for another monitor. If it still leads after doubtUntil, it decides as usual,
// and goes on asking to yield.
const (
	doubtAfter = 19 * second / 10 // before a rank's lease ends
	yieldAfter = 3 * second
	doubtUntil = 8 * second

	// yieldTime delays the quarantine of its own host, whose new maps might not get through.
	yieldTime = 2 * second
)

// deafFor returns for how long most other hosts have been silent. It takes two to tell.
func (j *Judge) deafFor(now int64) int64 {
	var silences []int64
	for _, host := range j.cluster.Hosts() {
		heardAt := j.since
		for _, d := range j.roster.byHost[host] {
			heardAt = max(heardAt, d.heardAt)
		}
		if host != j.home {
			silences = append(silences, now-heardAt)
		}
	}
	if len(silences) < 2 || j.home == "" {
		return 0
	}
	slices.Sort(silences)
	if j.unheardSince != 0 {
		return max(silences[(len(silences)-1)/2], now-j.unheardSince)
	}
	return silences[(len(silences)-1)/2]
}

// InDoubt reports whether the silence of a daemon may be the fault of the monitor's own host.
func (j *Judge) InDoubt(now int64) bool {
	deaf := j.deafFor(now)
	return doubtAfter <= deaf && deaf < doubtUntil || j.losingAtHome(now)
}

// losingAtHome reports whether the probes of the monitor's own host have just begun to lose packets.
// That is known here long before a link counts as bad.
func (j *Judge) losingAtHome(now int64) bool {
	return j.homeLossSince != 0 && now-j.homeLossSince < doubtUntil
}

// examineHome notes whether the monitor's host loses packets on its way to most others.
func (j *Judge) examineHome(now int64) {
	losing := map[string]bool{}
	for _, d := range j.roster.byHost[j.home] {
		for _, s := range d.links {
			if to := j.roster.find(s.Peer); to != nil && (s.Losses > 0 || s.SilentMs >= silentMs/2) && d.reporting(now) {
				losing[to.host] = true
			}
		}
	}
	if len(losing) < max(2, len(j.roster.hosts)/2) {
		j.homeLossSince = 0
	} else if j.homeLossSince == 0 {
		j.homeLossSince = now
	}
}

// examineInbound notes whether large packets fail to reach the monitor's host. Its own probes then pass,
// since their echoes are small, and so do most reports. But a daemon that has sent one large message is
// not heard any more, although it answers probes.
func (j *Judge) examineInbound(now int64) {
	const lateMs, unheardAfter = 500, 3 * second / 2
	failing, since := map[string]bool{}, now
	for _, from := range j.roster.all {
		for _, s := range from.links {
			switch to := j.roster.find(s.Peer); {
			case to == nil || !from.reporting(now) || from.host == to.host:
			case to.host == j.home && s.SilentMs >= lateMs && to.runs(now):
				failing[from.host] = true
			case from.host == j.home && s.Sent > 0 && s.SilentMs < lateMs && now-to.heardAt >= unheardAfter:
				failing[to.host] = true
				since = min(since, to.heardAt)
			}
		}
	}
	j.unheardSince = 0
	if since < now && len(failing) >= max(2, len(j.roster.hosts)/2) {
		j.unheardSince = since
	}
}

// sharesDeafness reports whether most monitors, this one included, are on hosts that reach none of the silent
// hosts. Those are then dead, as after the loss of a large rack, and another leader would miss them too.
func (j *Judge) sharesDeafness(now int64) bool {
	const answeredMs = 500
	silent := map[string]bool{}
	for _, host := range j.roster.hosts {
		silent[host] = !slices.ContainsFunc(j.roster.byHost[host], func(d *daemon) bool { return now-d.heardAt < doubtAfter })
	}
	reachesSilent := func(from *daemon) bool {
		return from.reporting(now) && slices.ContainsFunc(from.links, func(s wire.LinkState) bool {
			to := j.roster.find(s.Peer)
			return to != nil && silent[to.host] && s.SilentMs < answeredMs
		})
	}
	monitors, sharing := j.cluster.MonitorHosts(), 0
	for _, host := range monitors {
		daemons := j.roster.byHost[host]
		reports := !silent[host] && slices.ContainsFunc(daemons, func(d *daemon) bool { return d.reporting(now) })
		if host == j.home || reports && !slices.ContainsFunc(daemons, reachesSilent) {
			sharing++
		}
	}
	return 2*sharing > len(monitors)
}

// Yield says why another monitor should lead, or returns "".
func (j *Judge) Yield(now int64) string {
	if deaf := j.deafFor(now); deaf >= yieldAfter && (j.unheardSince != 0 || !j.sharesDeafness(now)) {
		return fmt.Sprintf("messages of most servers have not reached it for %d s", deaf/second)
	}
	if s := j.find(hostPart(j.home), Network); s != nil && (s.confirmed || !s.eitherEnd && now >= j.calmAt) {
		return s.evidence
	}
	return ""
}

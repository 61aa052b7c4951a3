package triage

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// What makes a link bad.
const (
	silentMs    = 3000
	delayMs     = 100
	lossPercent = 5
	leastLosses = 3 // one short outage is no lossy link
)

// How long the same part must explain all bad links. The reports of one fault arrive over some time,
// and the first of them may fit a victim as well. Random loss takes longer to show on every link.
const (
	confirmSilence     = 3 * second / 2
	confirmLoss        = 2 * second
	confirmEitherEnd   = 3 * second
	confirmLossAtAnEnd = 7 * second

	// switchAfter is for how long no single part must explain the bad links, for the network to be at
	// fault. Nothing is then confirmed until switchCalm later, since the links recover one by one.
	switchAfter = 2 * second
	switchCalm  = 10 * second
)

// link is a bad one.
type link struct {
	from, to *daemon
	wire.LinkState
}

// Lossy reports whether a link loses more packets than congestion explains.
func Lossy(s wire.LinkState) bool {
	return s.Losses >= leastLosses && 100*uint64(s.Lost) >= lossPercent*uint64(s.Sent)
}

// degraded reports whether a link works badly, as opposed to not at all.
func degraded(s wire.LinkState) bool { return Lossy(s) || s.DelayMs >= delayMs }

func bad(s wire.LinkState) bool { return s.SilentMs >= silentMs || degraded(s) }

// badLinks leaves out the silence of daemons that the monitor does not hear either. Those are dead.
func (j *Judge) badLinks(now int64) (links []link) {
	for _, from := range j.roster.all {
		for _, s := range from.links {
			if !bad(s) || !from.reporting(now) {
				continue
			}
			if to := j.roster.find(s.Peer); to != nil && (to.runs(now) || degraded(s)) {
				links = append(links, link{from, to, s})
			}
		}
		// Heartbeats may wait behind data, so they count only where nothing else is known.
		for _, to := range j.roster.accusedBy(from) {
			missedAt := from.complaints[to.instance].missedAt
			if (!from.probes || !to.probes) && to.runs(now) && missedAt != 0 && now-missedAt < reportLasts {
				links = append(links, link{from, to, wire.LinkState{SilentMs: silentMs}})
			}
		}
	}
	return links
}

// crosses reports whether exactly one end of l is in p.
func (j *Judge) crosses(p part, l link) bool { return j.contains(p, l.from) != j.contains(p, l.to) }

// examineLinks charges the part that explains the bad links.
func (j *Judge) examineLinks(now int64) {
	links := j.badLinks(now)
	if len(links) == 0 || j.blame(now, links) {
		j.unexplained = nil
		return
	}
	// A second fault must neither release the part with the first, nor go unnamed.
	for _, s := range j.suspects {
		before := len(links)
		if s.quarantined && s.kind == Network {
			links = slices.DeleteFunc(links, func(l link) bool { return j.crosses(s.part, l) })
		}
		if len(links) < before {
			s.chargedAt = now
		}
	}
	if len(links) == 0 || j.blame(now, links) {
		j.unexplained = nil
		return
	}
	if j.unexplained == nil {
		j.unexplainedSince = now
	}
	j.unexplained = links
	if now-j.unexplainedSince >= switchAfter {
		j.calmAt = now + switchCalm
	}
}

// candidate is a part that is at one end of every bad link.
type candidate struct {
	part
	member *daemon
}

// blame charges the best candidate, if there is one.
func (j *Judge) blame(now int64, links []link) bool {
	anyDegraded := slices.ContainsFunc(links, func(l link) bool { return degraded(l.LinkState) })
	var candidates []candidate
	for _, end := range []*daemon{links[0].to, links[0].from} {
		for s := range oneDomain + 1 {
			if s == oneDaemon && (anyDegraded || standsForItsHost(end, links)) { // no process loses packets
				continue
			}
			p := j.partOf(end, s)
			if !slices.ContainsFunc(links, func(l link) bool { return !j.crosses(p, l) }) {
				candidates = append(candidates, candidate{p, end})
			}
		}
	}
	if len(candidates) == 0 {
		return false
	}
	best := slices.MinFunc(candidates, func(a, b candidate) int { return slices.Compare(j.cost(a), j.cost(b)) })
	if anyDegraded && j.lossElsewhere(now, best) {
		return false
	}
	c := charge{kind: Network, subject: j.nameOf(best.member, best.scope), evidence: j.describe(links)}
	c.degraded = anyDegraded
	c.eitherEnd = candidates[0].member != candidates[len(candidates)-1].member
	c.useless = !c.eitherEnd && j.unreachable(now, best.part)
	switch {
	case c.degraded && c.eitherEnd:
		c.confirmAfter = confirmLossAtAnEnd
	case c.eitherEnd:
		c.confirmAfter = confirmEitherEnd
	case c.degraded:
		c.confirmAfter = confirmLoss
	default:
		c.confirmAfter = confirmSilence
	}
	if best.part == hostPart(j.home) {
		c.confirmAfter += yieldTime
	}
	j.charge(now, best.part, c)
	return true
}

// unreachable reports whether the OSDs of p are probed from outside, and none of those probes is answered.
func (j *Judge) unreachable(now int64, p part) (probed bool) {
	for _, from := range j.roster.all {
		if !from.reporting(now) || j.contains(p, from) {
			continue
		}
		for _, s := range from.links {
			if to := j.roster.find(s.Peer); to != nil && to.isOSD() && j.contains(p, to) {
				if s.SilentMs < silentMs {
					return false
				}
				probed = true
			}
		}
	}
	return probed
}

// standsForItsHost reports whether d fails to reach just one other host. In a large cluster it is the
// only daemon of its own host that probes there, so that says nothing about d itself.
func standsForItsHost(d *daemon, links []link) bool {
	hosts, dials := map[string]bool{}, false
	for _, l := range links {
		hosts[l.from.host] = true
		hosts[l.to.host] = true
		dials = dials || l.from == d
	}
	return dials && len(hosts) == 2
}

// cost orders the candidates, by its first element that differs.
func (j *Judge) cost(c candidate) []int {
	count := func(b bool) int {
		if b {
			return 1
		}
		return 0
	}
	s := j.find(c.part, Network)
	ranks := 0
	if c.scope != oneDaemon {
		ranks = j.cluster.Ranks(c.member.host)
	}
	return []int{
		count(s == nil || !s.quarantined),
		count(j.obstacle(c.part, false) != ""),
		count(s == nil),
		int(c.scope),
		count(c.scope != oneDaemon && c.member.host == j.home),
		ranks,
	}
}

// lossElsewhere reports whether the links that avoid a candidate's host lose packets too, taken
// together. Each of them may not have shown it yet.
func (j *Judge) lossElsewhere(now int64, c candidate) bool {
	around := j.partOf(c.member, max(c.scope, oneHost))
	aside := func(d *daemon) bool { return d == nil || j.contains(around, d) || j.quarantineOf(d) != nil }
	var sum wire.LinkState
	for _, from := range j.roster.all {
		if !from.reporting(now) || aside(from) {
			continue
		}
		for _, s := range from.links {
			if !aside(j.roster.find(s.Peer)) {
				sum.Sent += s.Sent
				sum.Lost += 2 * s.Lost // half the usual share counts
				sum.Losses += s.Losses
			}
		}
	}
	return Lossy(sum)
}

// describe gives the most telling link, and the number of the others.
func (j *Judge) describe(links []link) string {
	l := slices.MaxFunc(links, func(a, b link) int { return cmp.Compare(a.Losses, b.Losses) })
	from := j.placeOf(l.from).Host
	to := fmt.Sprintf("%s on %s (%s)", l.to.name, j.placeOf(l.to).Host, l.to.addr)
	text := fmt.Sprintf("%s cannot reach %s", from, to)
	if Lossy(l.LinkState) {
		text = fmt.Sprintf("%d %% of the packets from %s to %s are lost", 100*uint64(l.Lost)/uint64(max(l.Sent, 1)), from, to)
	} else if l.DelayMs >= delayMs {
		text = fmt.Sprintf("packets from %s to %s take %d ms longer than usual", from, to, l.DelayMs)
	}
	if len(links) > 1 {
		text += fmt.Sprintf("; %d probed paths are bad", len(links))
	}
	return text
}

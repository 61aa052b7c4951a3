package triage

import "github.com/capstan-fs/capstan/wire"

// A full port loses and delays packets, as a broken one does. But only the full one carries its usual rate.
const (
	// A port is loaded from this part of its highest rate on, if that is more than the probes and a floor.
	loadedPortPart           = 4
	loadedPortBytesPerSecond = 1 << 20

	// loadExplainsFor covers the age of the oldest sample in a report.
	loadExplainsFor = 8 * second
)

// notePort records whether the port of d's host is loaded.
func (j *Judge) notePort(now int64, d *daemon, port wire.PortState) {
	d.port = port
	var probes uint64
	for _, neighbour := range j.roster.byHost[d.host] {
		if neighbour.reporting(now) {
			probes += neighbour.port.ProbeBytesPerSecond
		}
	}
	if port.BytesPerSecond >= max(loadedPortBytesPerSecond+probes, port.PeakBytesPerSecond/loadedPortPart) {
		j.portLoadedUntil[d.host] = now + loadExplainsFor
	}
}

func (j *Judge) portLoaded(now int64, d *daemon) bool { return now < j.portLoadedUntil[d.host] }

// discountLoad takes the loss and delay that load explains out of a daemon's report. Silence always counts.
func (j *Judge) discountLoad(now int64, from *daemon) {
	for i, s := range from.links {
		to := j.roster.find(s.Peer)
		if to != nil && (j.loadExplains(now, from, to) || j.loadExplains(now, to, from)) {
			from.links[i] = wire.LinkState{Peer: s.Peer, SilentMs: s.SilentMs, Sent: s.Sent}
		}
	}
}

// loadExplains reports whether the load of one end may be why a link is degraded. It does not clear a
// part in quarantine at the other end, or each busy cluster would take a broken server back.
func (j *Judge) loadExplains(now int64, end, other *daemon) bool {
	if !j.portLoaded(now, end) {
		return false
	}
	s := j.quarantineOf(other)
	return s == nil || s.kind != Network
}
